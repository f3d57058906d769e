"""Temporary credentials of the S3 gateway, with boto3 and the AWS CLI."""

import base64
import http.client
import itertools
import json
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import UTC, datetime
from urllib.parse import urlencode, urlsplit

import pytest
import urllib3
from botocore.exceptions import ClientError
from harness.commands import CHECKOUT
from harness.issuer import next_second
from harness.signing import SigningKey
from harness.wait import TIMEOUT, wait_until
from s3_operations import BUCKET, KEY, OPERATIONS, UPLOAD, served_operations
from sts_clients import ROLE, TOOLS, Gateway, LogLine, Signer, allow, deny, error_of, policy, send

FORM = {"Content-Type": "application/x-www-form-urlencoded"}
EVERYTHING = allow("s3:*", "*")
BUCKET_NUMBERS = itertools.count(1)
# Clients renew credentials with this lifetime before each request, so only one request must fit into it.
SHORT_LIFETIME = "20s"
# The pod lists its buckets for each line of input.
POD = "import sys, boto3\ns3 = boto3.client('s3')\nfor _ in sys.stdin:\n    print(*(b['Name'] for b in s3.list_buckets()['Buckets']), flush=True)"


@pytest.fixture(scope="module")
def gateway(cluster):
    return Gateway(cluster, "s3")


@pytest.fixture(scope="module")
def short_gateway(cluster):
    """A second gateway, which issues short-lived credentials."""
    return Gateway(cluster, "short", max_credential_lifetime=SHORT_LIFETIME)


@pytest.fixture(scope="module")
def owner(cluster, gateway, issuer):
    """The permanent key of a user who owns the buckets of the tests."""
    gateway.anonymous.sign_in(issuer.token("owner"))
    return Signer(gateway.url, *cluster.access_key("owner"))


@pytest.fixture(scope="module")
def s3(owner):
    return owner.client()


@pytest.fixture
def bucket(s3):
    """A new bucket with the objects KEY and `secret`."""
    name = f"bucket-{next(BUCKET_NUMBERS)}"
    s3.create_bucket(Bucket=name)
    for key in KEY, "secret":
        s3.put_object(Bucket=name, Key=key, Body=b"content")
    return name


def keys_in(s3, bucket):
    return [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]


def status_of(signer):
    """Returns the error code of an S3 request, or None."""
    return error_of(signer.client().list_buckets)


def wait_for_error(signer, code):
    client = signer.client()
    wait_until(f"the credentials get {code}", lambda: error_of(client.list_buckets) == code, TIMEOUT)


def test_web_identity_acts_as_its_user_on_every_gateway(cluster, gateway, short_gateway, issuer, name):
    sts = gateway.anonymous.client("sts")
    response = sts.assume_role_with_web_identity(RoleArn=ROLE, RoleSessionName="pod", WebIdentityToken=issuer.token(name))
    assert (response["SubjectFromWebIdentityToken"], response["Provider"], response["Audience"]) == (f"sub-{name}", "corp", "ashlar")
    assert 3000 < (response["Credentials"]["Expiration"] - datetime.now(UTC)).total_seconds() <= 3600

    pod = gateway.anonymous.sign_in(f"\ufeff{issuer.token(name)}\r\n")
    pod.client().create_bucket(Bucket=name)
    replace(pod, url=short_gateway.url).client().put_object(Bucket=name, Key="a", Body=b"content")
    uid = cluster.json("fs", "stat", f"/s3/{name}/a")[0]["uid"]
    identity = pod.client("sts").get_caller_identity()
    assert (identity["Account"], identity["UserId"]) == (str(uid), f"{uid}:pod")
    assert identity["Arn"] == response["AssumedRoleUser"]["Arn"] == f"arn:aws:sts::{uid}:assumed-role/{name}/pod"
    assert Signer(gateway.url, *cluster.access_key(name)).client("sts").get_caller_identity()["Arn"] == f"arn:aws:iam::{uid}:user/{name}"


def test_requests_do_not_contact_the_provider(gateway, issuer, name):
    client = gateway.anonymous.sign_in(issuer.token(name)).client()
    with issuer.outage():
        requests = issuer.requests.total()
        assert [error_of(client.list_buckets) for _ in range(20)] == [None] * 20
        # The namenode refreshes the provider's keys in the background, with two requests.
        assert issuer.requests.total() - requests <= 2


def test_boto3_and_the_cli_renew_expired_credentials(short_gateway, issuer, name, tmp_path):
    aws = TOOLS / "s3-clients/bin/aws"
    if not aws.exists():
        pytest.skip("the AWS CLI is missing; run scripts/tools.sh cluster")
    token_file = tmp_path / "token"
    token_file.write_text(issuer.token(name) + "\n")
    environment = short_gateway.pod_environment(token_file)

    def run_aws(*arguments):
        return subprocess.run([aws, *arguments], env=environment, check=True, stdout=subprocess.PIPE, text=True, timeout=TIMEOUT).stdout

    run_aws("s3", "mb", f"s3://{name}")
    # The CLI keeps its credentials in a file between commands.
    assert list(tmp_path.glob(".aws/cli/cache/*"))
    with subprocess.Popen([sys.executable, "-c", POD], env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as pod:
        print(file=pod.stdin, flush=True)
        assert pod.stdout.readline() == f"{name}\n"

        latest = short_gateway.anonymous.sign_in(issuer.token(name))
        wait_for_error(latest, "ExpiredToken")
        assert error_of(latest.client("sts").get_caller_identity) == "ExpiredToken"
        assert error_of(latest.assume_role) == "ExpiredToken"

        token_file.write_text(issuer.token(name))
        assert pod.communicate("\n", TIMEOUT)[0] == f"{name}\n"
    run_aws("s3", "cp", token_file, f"s3://{name}/a")
    assert json.loads(run_aws("sts", "get-caller-identity"))["Arn"].endswith(f":assumed-role/{name}/pod")


def test_login_serves_the_cli_and_boto3_through_the_documented_profile(cluster, gateway, issuer, name):
    aws = TOOLS / "s3-clients/bin/aws"
    if not aws.exists():
        pytest.skip("the AWS CLI is missing; run scripts/tools.sh cluster")
    person = cluster.person().login(issuer, name)
    profile = (CHECKOUT / "docs/operations/logins.md").read_text().partition("```ini\n")[2].partition("```")[0]
    config = person.home / "aws-config"
    config.write_text(profile.replace("https://s3.example.com", gateway.url).replace("= ashlar ", f"= {cluster.ashlar} "))
    environment = {key: value for key, value in person.environment.items() if not key.startswith("AWS_")}
    environment |= {"AWS_CONFIG_FILE": str(config), "AWS_PROFILE": "ashlar", "AWS_EC2_METADATA_DISABLED": "true"}

    def attempt(*command):
        return subprocess.run(command, env=environment, input="\n", check=False, capture_output=True, text=True, timeout=TIMEOUT)

    assert attempt(aws, "s3", "mb", f"s3://{name}").stderr == ""
    assert attempt(sys.executable, "-c", POD).stdout == f"{name}\n"
    assert cluster.pod(person.run("credentials", "--format=token")).json("whoami")["name"] == name
    assert "is it an S3 gateway?" in person.attempt("credentials", "--format=aws", f"--endpoint={issuer.url}").stderr
    cluster.run("admin", "user", "logout", name)
    assert "run ashlar login" in attempt(aws, "s3", "ls").stderr


def test_operation_list_is_complete():
    assert {name.split()[0] for name in OPERATIONS} == served_operations()


@pytest.mark.parametrize("variant", OPERATIONS)
def test_operation_needs_its_token_and_its_session_policy(owner, s3, bucket, variant):
    operation = OPERATIONS[variant]
    text = json.dumps(operation.parameters, default=bytes.decode)
    upload = s3.create_multipart_upload(Bucket=bucket, Key=KEY)["UploadId"] if UPLOAD in text else ""
    parameters = json.loads(text.replace(BUCKET, bucket).replace(UPLOAD, upload))
    actions = [f"s3:{action}" for action in operation.actions]

    def outcome(signer):
        """Returns the status and the code, also of an error for a key in a successful response."""
        try:
            errors = getattr(signer.client(), variant.split()[0])(**parameters).get("Errors")
        except ClientError as error:
            return error.response["ResponseMetadata"]["HTTPStatusCode"], error.response["Error"]["Code"]
        return (403, errors[0]["Code"]) if errors else (200, None)

    def refusal(code):
        return 403, "403" if variant.startswith("head_") else code

    for action in actions:
        assert outcome(owner.restricted({"Effect": "Allow", "NotAction": action, "Resource": "*"})) == refusal("AccessDenied"), action
    assert outcome(owner.restricted(allow("s3:*", "other", "other/*", f"{bucket}/other/*"))) == refusal("AccessDenied")
    permitted = owner.restricted(allow(actions, *([bucket, f"{bucket}/dir/*"] if parameters else ["*"])))
    assert outcome(replace(permitted, token=None)) == refusal("InvalidAccessKeyId")
    assert keys_in(s3, bucket) == [KEY, "secret"]
    # The operation itself may fail, for example because the bucket lacks the requested setting.
    status, code = outcome(permitted)
    assert status in (200, 400, 404, 409) and code not in ("InvalidToken", "ExpiredToken", "MalformedXML", "NoSuchBucket", "NoSuchKey")


def test_session_policy_covers_every_key_of_a_request(owner, s3, bucket):
    client = owner.restricted(allow("s3:*", f"{bucket}/dir/*")).client()
    upload = client.create_multipart_upload(Bucket=bucket, Key=KEY)["UploadId"]
    assert error_of(client.copy_object, Bucket=bucket, Key="dir/copy", CopySource=f"{bucket}/secret") == "AccessDenied"
    assert error_of(client.copy_object, Bucket=bucket, Key="copy", CopySource=f"{bucket}/{KEY}") == "AccessDenied"
    assert error_of(client.upload_part_copy, Bucket=bucket, Key=KEY, UploadId=upload, PartNumber=1, CopySource=f"{bucket}/secret") == "AccessDenied"
    assert error_of(client.rename_object, Bucket=bucket, Key="dir/moved", RenameSource="secret") == "AccessDenied"
    assert error_of(client.rename_object, Bucket=bucket, Key="moved", RenameSource=KEY) == "AccessDenied"
    assert error_of(client.get_object, Bucket=bucket, Key="dir/../secret") == "NoSuchKey"

    other_upload = {"Bucket": bucket, "Key": KEY, "UploadId": s3.create_multipart_upload(Bucket=bucket, Key="secret")["UploadId"]}
    assert error_of(client.upload_part, PartNumber=1, Body=b"x", **other_upload) == "NoSuchUpload"
    assert error_of(client.list_parts, **other_upload) == "NoSuchUpload"
    assert error_of(client.abort_multipart_upload, **other_upload) == "NoSuchUpload"

    result = client.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": KEY}, {"Key": "secret"}]})
    assert [(error["Key"], error["Code"]) for error in result["Errors"]] == [("secret", "AccessDenied")]
    assert keys_in(s3, bucket) == ["secret"]


def test_policy_of_a_catalog_confines_a_client_to_a_table(owner, s3, bucket):
    s3.put_object(Bucket=bucket, Key="a", Body=b"")
    client = owner.restricted(
        allow(["s3:GetObject", "s3:PutObject"], f"{bucket}/dir/*"),
        allow("s3:ListBucket", bucket, Condition={"StringLike": {"s3:prefix": "dir/*"}}),
        deny("s3:GetObject", "*", Condition={"StringEquals": {"s3:ExistingObjectTag/class": "hidden"}}),
        {"Effect": "Allow", "Action": "kms:Decrypt", "Resource": "arn:aws:kms:us-east-1:1:key/*"},
    ).client()
    assert [entry["Key"] for entry in client.list_objects_v2(Bucket=bucket, Prefix="dir/", StartAfter="0")["Contents"]] == [KEY]
    assert error_of(client.list_objects_v2, Bucket=bucket) == "AccessDenied"
    assert client.get_object(Bucket=bucket, Key=KEY)["Body"].read() == b"content"
    s3.put_object_tagging(Bucket=bucket, Key=KEY, Tagging={"TagSet": [{"Key": "class", "Value": "hidden"}]})
    assert error_of(client.get_object, Bucket=bucket, Key=KEY) == "AccessDenied"


def test_session_policy_grants_nothing_and_overrides_the_bucket_policy(gateway, issuer, s3, bucket, name):
    def read_error(*statements):
        client = gateway.anonymous.sign_in(issuer.token(name), Policy=policy(*statements)).client()
        return error_of(client.get_object, Bucket=bucket, Key=KEY)

    assert read_error(EVERYTHING) == "AccessDenied"
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(allow("s3:GetObject", f"{bucket}/*", Principal="*")))
    assert read_error(EVERYTHING) is None
    assert read_error(EVERYTHING, deny("s3:GetObject", f"{bucket}/dir/*")) == "AccessDenied"


@pytest.mark.parametrize("version", ["s3v4", "s3"])
def test_urls_and_forms_carry_the_token(owner, s3, bucket, version):
    signer = owner.restricted(allow(["s3:GetObject", "s3:PutObject"], f"{bucket}/dir/*"))

    def statuses(signer, key):
        client = signer.client(signature_version=version)
        url = client.generate_presigned_url("get_object", {"Bucket": bucket, "Key": key})
        form = client.generate_presigned_post(bucket, key)
        body, content_type = urllib3.encode_multipart_formdata(form["fields"] | {"file": ("name", b"posted")})
        # The gateway ignores an invalid range, and takes another path to do so.
        return [send(url)[0], send(url, headers={"Range": "rubbish"})[0], send(form["url"], body, {"Content-Type": content_type})[0]]

    assert statuses(signer, "secret") == [403] * 3
    assert statuses(replace(signer, token=None), KEY) == [403] * 3
    assert statuses(replace(signer, token=owner.assume_role().token), KEY) == [400] * 3
    assert s3.get_object(Bucket=bucket, Key=KEY)["Body"].read() == b"content"
    assert statuses(signer, KEY) == [200, 200, 204]


def test_wrong_session_tokens_are_refused(owner):
    signer = owner.assume_role()
    assert status_of(signer) is None
    for token in owner.assume_role().token, signer.token[:-1], signer.token + "A", "rubbish!", "A" * 9000:
        assert status_of(replace(signer, token=token)) == "InvalidToken"
        assert error_of(replace(signer, token=token).client("sts").get_caller_identity) == "InvalidClientTokenId"
    assert error_of(replace(signer, token=None).assume_role) == "InvalidClientTokenId"
    assert status_of(replace(signer, secret=owner.secret)) == "SignatureDoesNotMatch"
    assert status_of(replace(owner, token="left over in the environment")) is None


def test_temporary_secret_does_not_open_the_metrics(gateway, owner):
    def status(signer):
        password = base64.b64encode(f"{signer.key}:{signer.secret}".encode()).decode()
        # The gateway trusts a client on its own host only if `Host` is an address.
        return send(f"{gateway.url}/-/metrics", headers={"Authorization": f"Basic {password}", "Host": "s3.example.com"})[0]

    assert [status(owner), status(owner.assume_role())] == [200, 403]


def test_assume_role_cannot_escape_a_policy_or_extend_a_lifetime(gateway, issuer, owner, name):
    assert error_of(owner.assume_role().assume_role) == "AccessDenied"
    assert error_of(gateway.anonymous.sign_in(issuer.token(name), Policy=policy(EVERYTHING)).assume_role) == "AccessDenied"
    catalog = gateway.anonymous.sign_in(issuer.token(name), DurationSeconds=900)
    response = catalog.client("sts").assume_role(RoleArn=ROLE, RoleSessionName="table", DurationSeconds=43200)
    assert (response["Credentials"]["Expiration"] - datetime.now(UTC)).total_seconds() <= 900
    assert error_of(catalog.assume_role().assume_role) == "AccessDenied"


@pytest.mark.parametrize("commands", [["logout"], ["disable"], ["disable", "enable"]], ids=" ".join)
def test_revocation_ends_all_credentials_of_a_user(cluster, gateway, short_gateway, issuer, name, commands):
    pod = gateway.anonymous.sign_in(issuer.token(name))
    key = Signer(gateway.url, *cluster.access_key(name))
    signers = [pod, replace(pod, url=short_gateway.url), pod.assume_role(), key.assume_role()]
    assert [status_of(signer) for signer in signers] == [None] * 4
    old_token = issuer.token(name)
    next_second()
    for command in commands:
        cluster.run("admin", "user", command, name)
    if commands != ["disable"]:
        # The gateway may still have the user's previous state in its cache.
        assert status_of(key.assume_role()) is None
    for signer in signers:
        wait_for_error(signer, "InvalidAccessKeyId")
    assert error_of(pod.assume_role) == "InvalidClientTokenId"
    assert error_of(gateway.anonymous.sign_in, token=old_token) == "AccessDenied"
    next_second()
    assert error_of(lambda: gateway.anonymous.sign_in(issuer.token(name)).client().list_buckets()) == ("AccessDenied" if commands == ["disable"] else None)


@pytest.mark.parametrize("holder", ["owner", "4321"])
def test_removed_key_ends_its_credentials_even_if_its_id_returns(cluster, gateway, owner, holder):
    key = Signer(gateway.url, *cluster.access_key(holder))
    signer = key.assume_role()
    assert status_of(signer) is None
    cluster.run("admin", "key", "rm", key.key)
    wait_for_error(signer, "InvalidAccessKeyId")
    cluster.attempt("admin", "key", "create", f"--user={holder}", f"--access-key={key.key}", "--secret-key-stdin", stdin=key.secret).check_returncode()
    assert [status_of(key.assume_role()), status_of(signer)] == [None, "InvalidAccessKeyId"]


def test_permanent_key_cannot_have_a_temporary_id(cluster, owner):
    result = cluster.attempt("admin", "key", "create", "--user=owner", f"--access-key={owner.assume_role().key}", "--secret-key-stdin", stdin="s" * 40)
    assert result.returncode != 0 and "reserved for temporary credentials" in result.stderr


def test_invalid_identity_tokens_get_amazons_codes(gateway, issuer, name):
    sts = gateway.anonymous.client("sts")
    for token, code in [
        ("rubbish", "InvalidIdentityToken"),
        (issuer.token(name, iss="https://other.example.com"), "InvalidIdentityToken"),
        (issuer.token(name, aud="other"), "InvalidIdentityToken"),
        (issuer.token(name, header={"alg": "none"}), "InvalidIdentityToken"),
        (issuer.token(name, key=SigningKey("ES256")), "InvalidIdentityToken"),
        (issuer.token(name, lifetime=-3600, iat=int(time.time()) - 7200), "ExpiredTokenException"),
        (issuer.token("root"), "AccessDenied"),
        ("a" * 20001, "ValidationError"),
    ]:
        with pytest.raises(ClientError) as refusal:
            sts.assume_role_with_web_identity(RoleArn=ROLE, RoleSessionName="pod", WebIdentityToken=token)
        assert refusal.value.response["Error"]["Code"] == code
        assert token.split(".")[-1] not in str(refusal.value) or token.endswith(".")


def test_invalid_parameters_get_amazons_codes(gateway, owner):
    for parameters, code in [
        ({"DurationSeconds": 43201}, "ValidationError"),
        ({"RoleSessionName": "a\nb"}, "ValidationError"),
        ({"PolicyArns": [{"arn": "arn:aws:iam::aws:policy/ReadOnlyAccess"}]}, "ValidationError"),
        ({"Policy": ""}, "MalformedPolicyDocument"),
        ({"Policy": "[" * 4000}, "MalformedPolicyDocument"),
        ({"Policy": policy(deny("s3:<Get\x01Objct>", "*"))}, "MalformedPolicyDocument"),
        ({"Policy": policy(allow("s3:*", *["bucket/*"] * 200))}, "PackedPolicyTooLarge"),
        ({"Policy": "\ufeff" + policy(EVERYTHING) + "\r\n", "Tags": [{"Key": "k", "Value": "v"}], "PolicyArns": [], "ExternalId": "id"}, None),
    ]:
        assert error_of(owner.assume_role, **parameters) == code, parameters
    assert status_of(owner.restricted(allow("s3:*", "*", *["bucket/*"] * 150))) is None
    assert error_of(owner.client("sts").get_session_token) == "InvalidAction"
    assert error_of(gateway.anonymous.assume_role) == "MissingAuthenticationToken"
    assert error_of(replace(owner, secret="wrong").assume_role) == "SignatureDoesNotMatch"
    assert error_of(replace(owner, key="UNKNOWN").assume_role) == "InvalidClientTokenId"
    for body, code in [(b"", "InvalidAction"), (bytes(range(256)), "InvalidAction"), (b"Action=AssumeRole&" + b"a" * 70000, "ValidationError")]:
        status, document = send(gateway.url, body, FORM)
        assert status == 400 and f"<Code>{code}</Code>" in document


def test_signature_covers_the_session_policy(owner):
    unrestricted = b"Action=AssumeRole&RoleSessionName=job"
    restricted = unrestricted + b"&" + urlencode({"Policy": policy(allow("s3:GetObject", "a/*"))}).encode()
    headers = owner.signed_headers("sts", "POST", "/", restricted, FORM)
    assert [send(owner.url, body, headers)[0] for body in (restricted, unrestricted)] == [200, 403]
    unsigned_body = owner.signed_headers("sts", "POST", "/", restricted, FORM | {"X-Amz-Content-SHA256": "UNSIGNED-PAYLOAD"})
    assert send(owner.url, unrestricted, unsigned_body)[0] == 403
    assert send(owner.url, restricted, owner.signed_headers("s3", "POST", "/", restricted, FORM))[0] == 403
    url = owner.client("sts").generate_presigned_url("assume_role", {"RoleArn": ROLE, "RoleSessionName": "job"}, HttpMethod="POST")
    assert [send(url, body, FORM)[0] for body in (b"", b"DurationSeconds=43200")] == [200, 403]


def test_actions_work_as_get_requests(gateway, issuer, owner, name):
    status, document = send(f"{gateway.url}/?Action=AssumeRoleWithWebIdentity&Version=2011-06-15&WebIdentityToken={issuer.token(name)}")
    assert status == 200 and f"assumed-role/{name}/unnamed" in document
    target = "/?Action=AssumeRole&RoleSessionName=job"
    assert send(owner.url + target, headers=owner.signed_headers("sts", "GET", target))[0] == 200
    sts = owner.assume_role().client("sts")
    status, document = send(sts.generate_presigned_url("get_caller_identity", HttpMethod="GET"))
    assert status == 200 and "assumed-role/owner/job" in document
    url = sts.generate_presigned_url("get_caller_identity", ExpiresIn=1, HttpMethod="GET")
    wait_until("the URL expires", lambda: "Signature expired" in send(url)[1], TIMEOUT)


def test_logs_name_the_person_and_contain_no_token(cluster, gateway, issuer, name):
    token = issuer.token(name)
    assert send(f"{gateway.url}/?Action=AssumeRoleWithWebIdentity&WebIdentityToken={token}")[0] == 200
    pod = gateway.anonymous.sign_in(token)
    table = pod.restricted(allow("s3:GetObject", "a/*"))
    key = Signer(gateway.url, *cluster.access_key(name))
    job = key.assume_role()
    for version in "s3v4", "s3":
        url = pod.client(signature_version=version).generate_presigned_url("list_buckets")
        send(url, headers={"Referer": url})
    assert [status_of(pod), status_of(table), status_of(job)] == [None, "AccessDenied", None]

    subject = f"corp:sub-{name}"
    expected = {
        LogLine("REST.POST.ASSUME_ROLE_WITH_WEB_IDENTITY", 200, name, subject, "pod", pod.key, "-"),
        LogLine("REST.POST.ASSUME_ROLE", 200, name, subject, "job", table.key, "-"),
        LogLine("REST.POST.ASSUME_ROLE", 200, name, "-", "job", job.key, key.key),
        LogLine("REST.GET.SERVICE", 200, name, subject, "pod", pod.key, "-"),
        LogLine("REST.GET.SERVICE", 403, name, subject, "job", table.key, "-"),
        LogLine("REST.GET.SERVICE", 200, name, "-", "job", job.key, key.key),
    }
    wait_until("the requests are logged", lambda: expected <= set(gateway.lines_of(name)), TIMEOUT)
    events = [line for line in gateway.log.read_text().splitlines() if table.key in line and subject in line]
    assert len(events) == 2 and "issued temporary credentials" in events[0] and "denied" in events[1]
    logs = "".join(log.read_text() for log in cluster.root.glob("*.log"))
    assert not [secret for secret in (token.split(".")[-1], pod.token, pod.secret, table.token, job.token) if secret in logs]
    metrics = send(f"{gateway.url}/-/metrics")[1]
    for action in "AssumeRole", "AssumeRoleWithWebIdentity":
        assert f'ashlar_s3_requests_total{{operation="{action}",status="200"}}' in metrics


def test_attempts_are_limited_for_each_address(gateway, issuer, name):
    def attempts_until_throttled(_):
        connection = http.client.HTTPConnection(urlsplit(gateway.url).netloc, timeout=TIMEOUT, source_address=("127.0.0.2", 0))
        for count in range(5000):
            connection.request("POST", "/", "Action=AssumeRoleWithWebIdentity&WebIdentityToken=rubbish", FORM)
            document = connection.getresponse().read()
            if b"<Code>Throttling</Code>" in document:
                return count
            assert b"<Code>InvalidIdentityToken</Code>" in document
        pytest.fail("no attempt was throttled")

    with ThreadPoolExecutor(8) as pool:
        assert sum(pool.map(attempts_until_throttled, range(8))) >= 200
    assert status_of(gateway.anonymous.sign_in(issuer.token(name))) is None
