"""Installs the Helm chart into a real API server, and runs its pods with changing addresses and late names."""

import base64
import json
import os
import re
import shlex
import shutil
import subprocess
import tomllib

import pytest
import yaml
from harness.cluster import Cluster
from harness.commands import CHECKOUT, blocks, run, run_as
from harness.csi_client import CsiClient
from harness.ports import reserve_ports
from harness.releases import LAST_RELEASE, RELEASE_0_3, RELEASED, released_program
from harness.wait import wait_until
from kubernetes import NAMESPACE, Pod, create, get, kubectl, start_api_server
from sandbox import Sandbox

PAGE = "docs/operations/kubernetes.md"
CHART = CHECKOUT / "packaging/helm/ashlar"
EVERYTHING = [
    "--set=csi.enabled=true,csi.snapshots=true,metrics.serviceMonitor.enabled=true,hdfs.replicas=1,datanode.settings.reserve=1000000",
    # The tests kill one datanode five times. `admin wait` would last until its hold-down ends, which doubles each time.
    "--set=namenode.settings.hold_down=0s",
    '--set-json=hdfs.simple=[{"from":["10.77.0.0/16"],"users":["*"]}]',
]
TRUSTED = {"user": "etl", "uid": 2000, "groups": [7, 8], "subject": f"system:serviceaccount:{NAMESPACE}:etl"}
SIGN_ON = ["--set=signOn.kubernetes.enabled=true,hdfs.signOn=true", f"--set-json=signOn.trust={json.dumps([TRUSTED])}"]


@pytest.mark.parametrize(
    "setting",
    [
        "image.repository=",
        "namenode.replicas=2",
        "namenode.replica=3",
        "datanode.replicas=2",
        "datanode.storage.size=big",
        "datanode.settings.reserv=1",
        "s3.plainFrom={everywhere}",
        "s3.plainFrom={10.0.0.300/8}",
        "metrics.from={10.0.0.0/99}",
        "csi.mountOptions={durability=fsnc}",
        "csi.mount.afinity=1",
        "setup.tolerations=1",
        "csi.root=relative",
        "replication=three",
        "hdfs.replicas=1",
        "hdfs.signOn=true",
        "csi.signOn.enabled=true",
        "signOn.kubernetes.audience=a b",
        "signOn.directory.ca=ca.pem",
        "signOn.directory.passwordSecret=ldap",
        "signOn.proxySecret=proxy",
        "encryption.secret=master",
        "encryption.settings.master_key_file=/encryption/master.key",
    ],
)
def test_wrong_value_is_named(setting):
    with pytest.raises(RuntimeError) as failure:
        run("helm", "template", "ashlar", CHART, "--set=image.repository=ashlar", "--set", setting)
    assert all(name in str(failure.value).partition("\n")[2] for name in setting.partition("=")[0].replace("hdfs.replicas", "hdfs.simple").split("."))


@pytest.mark.parametrize(("role", "node"), [("namenode", "nn1"), ("datanode", "dn1"), ("s3", "s3"), ("hdfs", "hdfs")])
def test_schema_has_the_settings_of_the_program(role, node, tmp_path):
    run(os.environ["ASHLAR"], "init", tmp_path)
    with pytest.raises(RuntimeError) as failure:
        run(os.environ["ASHLAR"], "admin", "check-config", f"--set={role}.unknown=1", tmp_path / f"node-{node}.toml")
    keys = str(failure.value).partition("known keys: ")[2].strip().replace(", ", "|")
    schema = json.loads((CHART / "values.schema.json").read_text())
    assert schema["properties"][role]["properties"]["settings"]["patternProperties"].keys() == {rf"^({keys})(\..+)?$"}


def render(*options):
    """Returns the pod template of each workload, as Argo CD would render it."""
    objects = yaml.safe_load_all(run("helm", "template", "ashlar", CHART, "--set=image.repository=ashlar", *EVERYTHING, *options))
    return {found["metadata"]["name"]: found["spec"]["template"] for found in objects if found and "template" in found.get("spec", {})}


@pytest.mark.parametrize(
    ("setting", "name"),
    [
        ("namenode.settings.trash_expiry=7d,s3.settings.connections=9,hdfs.settings.superusers=hdfs,csi.mountOptions={timeout=5s}", None),
        ("namenode.settings.trash_expiry=soon", "trash_expiry"),
        ("namenode.settings.block_size=5000", "block_size"),
        ("datanode.settings.rack=r1", "rack"),
        ("s3.settings.md5_etags=perhaps", "md5_etags"),
        ("hdfs.settings.connections=-1", "connections"),
        ("csi.mountOptions={timeout=5 moons}", "timeout"),
        ("namenode.settings.login_lifetime=0s", "login_lifetime"),
        ("signOn.providers[0].name=corp,signOn.providers[0].issuer=https://sso.example", "client_id"),
        ("signOn.directory.settings.sorce=ldap", "sorce"),
        ("encryption.settings.vault.adress=https://vault.example", "adress"),
    ],
)
def test_hook_names_the_setting_that_the_program_refuses(setting, name, tmp_path):
    errors = hook_errors(tmp_path, "--set", setting)
    assert len(errors) == bool(name) and all(name in error for error in errors), errors


def hook_errors(tmp_path, *options):
    (tmp_path / "ashlar").symlink_to(os.environ["ASHLAR"])
    local = {"TMPDIR": str(tmp_path), "PATH": f"{tmp_path}:{os.environ['PATH']}"}
    errors = []
    for container in render(*options)["ashlar-check-settings"]["spec"]["containers"]:
        environment = {variable["name"]: variable["value"] for variable in container["env"]} | local
        result = subprocess.run(container["command"] + container["args"], env=environment, capture_output=True, text=True, check=False)
        if result.returncode:
            errors.append(result.stderr)
    return errors


def test_sign_on_values_of_the_manual_become_the_tables_of_the_namenodes(tmp_path):
    values = yaml.safe_load(blocks(PAGE, "Single sign-on", "yaml")[0])
    provider, directory = values["signOn"]["providers"][0], values["signOn"]["directory"]
    provider |= {"user_pattern": r'(.*)@"example\.com"$(HOME)?$', "required_claims": {"https://a.example/b": "true"}}
    directory["settings"]["min_id"] = 2_000_000
    expected = {"oidc": [provider | {"ca_file": "/sign-on/provider-corp.pem"}]}
    expected["directory"] = directory["settings"] | {"ca_file": "/sign-on/directory.pem", "bind_password_file": "/directory/password"}
    provider["ca"], directory["ca"] = (f"-----BEGIN CERTIFICATE-----\n{name}\n" for name in ("provider", "directory"))
    (file := tmp_path / "values.json").write_text(json.dumps(values))
    assert hook_errors(tmp_path, f"--values={file}") == []

    shown = run("helm", "template", "ashlar", CHART, "--set=image.repository=ashlar", f"--values={file}", "--show-only=templates/sign-on.yaml")
    files = next(found["data"] for found in yaml.safe_load_all(shown) if found["kind"] == "ConfigMap")
    # The comparison of texts distinguishes integers from floats.
    assert json.dumps(tomllib.loads(files.pop("namenode.toml")), sort_keys=True) == json.dumps({"namenode": expected}, sort_keys=True)
    assert files == {"provider-corp.pem": provider["ca"], "directory.pem": directory["ca"]}
    pods = render(f"--values={file}")
    assert {"name": "directory", "mountPath": "/directory"} in pods["ashlar-namenode"]["spec"]["containers"][0]["volumeMounts"]
    assert not any("secret" in volume for role in ("controller", "mount") for volume in pods[f"ashlar-csi-{role}"]["spec"]["volumes"])
    changed = render(f"--values={file}", "--set=signOn.directory.settings.min_id=5000")
    assert {name for name in pods if pods[name] != changed[name]} == {"ashlar-namenode", "ashlar-check-settings"}


def test_secrets_of_a_provider_reach_only_the_namenodes(tmp_path):
    table = {"name": "corp", "issuer": "https://sso.example.com", "client_id": "ashlar", "public_client_secret": "public", "web_client_id": "web"}
    table |= {"loopback_ports": [8250], "name_case": "lower", "name_prefix": "corp-", "proxy": "env"}
    options = [f"--set-json=signOn.providers={json.dumps([table | {'clientSecret': 'my-client'}])}", "--set=signOn.proxySecret=my-proxy"]
    assert hook_errors(tmp_path, *options) == []
    shown = run("helm", "template", "ashlar", CHART, "--set=image.repository=ashlar", *options, "--show-only=templates/sign-on.yaml")
    [written] = tomllib.loads(yaml.safe_load(shown)["data"]["namenode.toml"])["namenode"]["oidc"]
    assert written == table | {"client_secret_file": "/client-secrets/provider-corp"}
    pods = render(*options)
    assert [name for name, pod in pods.items() if re.search("my-client|my-proxy", json.dumps(pod))] == ["ashlar-namenode"]
    pod = pods["ashlar-namenode"]["spec"]
    source = {"secret": {"name": "my-client", "items": [{"key": "secret", "path": "provider-corp"}]}}
    assert {"name": "client-secrets", "projected": {"defaultMode": 0o440, "sources": [source]}} in pod["volumes"]
    assert {"name": "client-secrets", "mountPath": "/client-secrets"} in pod["containers"][0]["volumeMounts"]
    assert {"name": "https_proxy", "valueFrom": {"secretKeyRef": {"name": "my-proxy", "key": "url"}}} in pod["containers"][0]["env"]
    # A ConfigMap is not a place for a password.
    with pytest.raises(RuntimeError, match="proxy"):
        render(*options[:1], "--set=signOn.providers[0].proxy=http://ann:password@proxy:3128")


def test_encryption_values_of_the_manual_reach_only_the_namenodes(tmp_path):
    text = blocks(PAGE, "Encryption at rest", "yaml")[0]
    (file := tmp_path / "values.yaml").write_text(text)
    values = yaml.safe_load(text)["encryption"]
    assert hook_errors(tmp_path, f"--values={file}") == []
    shown = run("helm", "template", "ashlar", CHART, "--set=image.repository=ashlar", f"--values={file}", "--show-only=templates/sign-on.yaml")
    assert tomllib.loads(yaml.safe_load(shown)["data"]["namenode.toml"]) == {"namenode": {"encryption": values["settings"]}}
    assert [name for name, pod in render(f"--values={file}").items() if values["secret"] in json.dumps(pod)] == ["ashlar-namenode"]


def test_namenodes_get_a_token_for_vault(tmp_path):
    (file := tmp_path / "values.yaml").write_text(blocks(PAGE, "Encryption at rest", "yaml")[1])
    assert hook_errors(tmp_path, f"--values={file}") == []
    pod = render(f"--values={file}")["ashlar-namenode"]["spec"]
    [volume] = (volume for volume in pod["volumes"] if volume["name"] == "vault-token")
    assert volume["projected"]["sources"] == [{"serviceAccountToken": {"path": "token", "audience": "vault", "expirationSeconds": 3600}}]
    assert {"name": "vault-token", "mountPath": "/vault"} in pod["containers"][0]["volumeMounts"]
    assert pod["containers"][0]["readinessProbe"]["httpGet"]["path"] == "/livez?ready=1"
    shown = run("helm", "template", "ashlar", CHART, "--set=image.repository=ashlar", f"--values={file}", "--show-only=templates/sign-on.yaml")
    accounts = [found["metadata"]["name"] for found in yaml.safe_load_all(shown) if found["kind"] == "ServiceAccount"]
    assert accounts == [pod["serviceAccountName"]] == ["ashlar-namenode"]


def test_mount_pod_runs_with_the_program_of_0_3(tmp_path):
    """The commands that would change this machine are replaced, and the old program only checks its arguments."""
    container = render("--set=csi.mountOptions={noatime}")["ashlar-csi-mount"]["spec"]["containers"][0]
    program = f'[ "$1" != mount ] || {{ echo "$*"; set -- "$@" --fake; }}\nexec {released_program(RELEASE_0_3)} "${{@/\\/keys/{tmp_path}}}"'
    for name, script in {"ashlar": program, "mount": "", "umount": "", "mkdir": ""}.items():
        (tmp_path / name).write_text(f"#!/bin/bash\n{script}\n")
        (tmp_path / name).chmod(0o755)
    (tmp_path / "client.toml").write_text('namenodes = ["127.0.0.1:1"]\n')
    printed = run("env", f"PATH={tmp_path}:{os.environ['PATH']}", *container["command"], *container["args"])
    assert re.fullmatch(r"mount /plugin/volumes --foreground --subdir=/\S+/volumes -o allow_other --config=/keys/client.toml -o=noatime\s*", printed)


def test_datanode_volume_is_prepared_with_the_program_of_0_3(tmp_path):
    (tmp_path / "ashlar").symlink_to(program := released_program(RELEASE_0_3))
    script = (CHART / "scripts/prepare-datanode.sh").read_text().replace(" /scripts/", f" {CHART}/scripts/")
    script = script.replace("cd /data", f"cd {tmp_path}").replace("/run/ashlar/rack", "rack")
    with Cluster(str(program), tmp_path / "cluster", 1, keys=True) as cluster:
        cluster.start()
        seed = tomllib.loads(cluster.client_config.read_text())["namenodes"][0]
        pod = [f"PATH={tmp_path}:{os.environ['PATH']}", f"ASHLAR_CONFIG={cluster.client_config}", "POD_NAME=pod-1", f"SEED={seed}"]
        prepare = ["env", *pod, f"ADDRESS=127.0.0.1:{reserve_ports(1)}", "bash", "-c", script]
        key = tmp_path / "node/pod-1.key"
        run(*prepare)
        first_key = key.read_text()
        run(*prepare)
        assert key.read_text() == first_key, "a restart keeps the identity"
        shutil.rmtree(tmp_path / "node")
        run(*prepare)
        assert key.read_text() != first_key, "a new volume replaces it"
        run(program, "admin", "check-config", tmp_path / "node/node-pod-1.toml")


def test_all_pods_and_containers_take_the_usual_values():
    affinity = {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": []}}
    pod = {"nodeSelector": {"a": "b"}, "tolerations": [{"key": "c"}], "priorityClassName": "high"}
    values = pod | {"affinity": affinity, "podAnnotations": {"d": "e"}, "podLabels": {"f": "g"}, "resources": {"limits": {"cpu": 3}}}
    values |= {"podSecurityContext": {"supplementalGroups": [7]}, "securityContext": {"readOnlyRootFilesystem": False}}
    roles = ("namenode", "datanode", "s3", "hdfs", "setup", "csi.controller", "csi.node", "csi.mount")
    settings = [f"--set-json={role}.{key}={json.dumps(value)}" for role in roles for key, value in values.items()]
    templates = render(*settings, "--set=helpers.resources.limits.cpu=3,podSecurityContext.runAsUser=null")
    assert len(templates) == len(roles) + 2
    for template in templates.values():
        spec = template["spec"]
        assert (template["metadata"]["annotations"]["d"], template["metadata"]["labels"]["f"]) == ("e", "g")
        assert pod.items() <= spec.items() and affinity.items() <= spec["affinity"].items()
        assert spec["securityContext"]["supplementalGroups"] == [7] and "runAsUser" not in spec["securityContext"]
        assert spec["containers"][0]["securityContext"]["readOnlyRootFilesystem"] is False
        for container in spec.get("initContainers", []) + spec["containers"]:
            assert container["resources"]["limits"] == {"cpu": 3} and container["resources"]["requests"].keys() == {"cpu", "memory"}
    assert "podAntiAffinity" in templates["ashlar-datanode"]["spec"]["affinity"]


def test_rendered_jobs_change_their_names_with_their_templates():
    old, new = ({name for name, template in render(f"--set=image.tag={tag}", "--no-hooks").items() if "restartPolicy" in template["spec"]} for tag in "ab")
    assert len(old) == 2 and not old & new


def test_chart_has_the_version_of_the_program():
    assert f"appVersion: {run(os.environ['ASHLAR'], '--version').split()[1]}\n" in (CHART / "Chart.yaml").read_text()


def flattened(value, key):
    """Yields each value of a tree with its key, as `--set` writes it."""
    yield key, value
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from flattened(inner, f"{key}.{name}".lstrip("."))


@pytest.mark.parametrize("listing", sorted(RELEASED.glob("*/helm.txt")), ids=lambda path: path.parent.name)
def test_released_values_are_accepted_and_keep_their_defaults(listing, tmp_path):
    # A chart with the same values and one template, which prints them.
    (tmp_path / "templates").mkdir()
    (tmp_path / "templates/values.yaml").write_text("values: {{ toJson .Values }}")
    for name in ("Chart.yaml", "values.yaml"):
        shutil.copy(CHART / name, tmp_path)
    defaults = dict(flattened(json.loads(run("helm", "template", tmp_path).partition("\nvalues: ")[2]), ""))

    # A key without a default is the image of a sidecar, whose version may change.
    released = dict(line.partition(" = ")[::2] for line in listing.read_text().splitlines())
    wanted = {key: json.loads(text) for key, text in released.items() if text}
    assert not released.keys() - defaults.keys()
    assert {key: defaults[key] for key in wanted} == wanted
    settings = [f"--set-json={key}={json.dumps(defaults[key])}" for key in released if key != "image.repository"]
    run("helm", "template", "ashlar", CHART, "--set=image.repository=ashlar", *settings)


def custom_resource(group, kind, plural, scope):
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}}
    metadata = {"name": f"{plural}.{group}", "annotations": {"api-approved.kubernetes.io": "unapproved"}}
    spec = {"group": group, "scope": scope, "names": {"kind": kind, "plural": plural}, "versions": [version]}
    return {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": metadata, "spec": spec}


def without_hooks(commands):
    """Helm would wait for its hooks, because this API server has no controller that runs jobs."""
    return commands.replace("helm upgrade", "helm upgrade --no-hooks")


class Release:
    def __init__(self, sandbox):
        self.sandbox = sandbox
        self.pods = {}

    def start(self, *names):
        for name in names:
            role, _, ordinal = name.rpartition("-")
            kind = {"s3": "deployment", "hdfs": "deployment", "csi-node": "daemonset", "csi-mount": "daemonset"}.get(role, "statefulset")
            self.pods[name] = Pod(self.sandbox, f"{kind}/ashlar-{role}", int(ordinal), f"node{ordinal}")
        self.until("the pods are ready", lambda: sum(pod.supervise() for pod in self.pods.values()) == len(self.pods))

    def run_job(self, name):
        job = Pod(self.sandbox, next(found for found in kubectl("get", "jobs", "--output=name").split() if name in found))
        self.until(f"{name} is complete", job.supervise)

    def until(self, what, condition):
        wait_until(what, condition, 240, describe=lambda: run("sh", "-c", "tail -n 3 ashlar-*.log", cwd=self.sandbox.directory))

    def ashlar(self, command):
        return self.pods["namenode-0"].exec("ashlar", *command.split())

    def follow(self, heading, part=None):
        """Runs the commands of a section that are for a container."""
        text = "".join(blocks(PAGE, heading)[part or slice(None)])
        commands = re.findall(r"exec ashlar-(\S+)(?: -c (\S+))? -- (.*)", text)
        return [self.pods[pod].exec(*shlex.split(command), container=container) for pod, container, command in commands]


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    with Sandbox(tmp_path_factory.mktemp("sandbox")) as sandbox:
        (node := sandbox.directory / "node").mkdir()
        run("mount", "--bind", "--make-shared", node, node)
        start_api_server(sandbox, sandbox.directory)
        create(custom_resource("monitoring.coreos.com", "ServiceMonitor", "servicemonitors", "Namespaced"))
        create(custom_resource("snapshot.storage.k8s.io", "VolumeSnapshotClass", "volumesnapshotclasses", "Cluster"))
        for number in range(4):
            create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": f"node{number}", "labels": {"topology.kubernetes.io/zone": f"zone{number}"}}})
        run("bash", "-ec", blocks(PAGE, "Install")[0], cwd=CHECKOUT)
        # The default pods meet the strictest standard.
        for workload in get("statefulsets,deployments,jobs")["items"]:
            template = workload["spec"]["template"]["spec"]
            assert template["securityContext"]["runAsNonRoot"] and not any("hostPath" in volume for volume in template["volumes"])
        run("helm", "upgrade", "--no-hooks", "ashlar", CHART, "--reuse-values", *EVERYTHING, *SIGN_ON)
        run("bash", "-ec", without_hooks(blocks(PAGE, "Encryption at rest")[0]), cwd=CHECKOUT)
        made = Release(sandbox)
        made.run_job("create-keys")
        made.start(*(f"{role}-{number}" for role in ("namenode", "datanode") for number in range(3)))
        made.run_job("finish-setup")
        made.start("s3-0", "hdfs-0")
        made.ashlar("admin wait")
        made.follow("Encryption at rest")
        made.ashlar("fs put /usr/bin/bash /file")
        yield made


def assert_file_is_intact(release):
    release.ashlar("admin wait")
    release.pods["namenode-0"].exec("bash", "-c", "ashlar fs cat /file | cmp - /usr/bin/bash")


def test_gateways_and_metrics_are_served(release):
    key = json.loads(release.follow("Install")[-1])
    (authority := release.sandbox.directory / "ca.crt").write_text(release.pods["s3-0"].exec("cat", "/tls/ca.crt"))

    def curl(role, scheme, port, path, *options):
        name = f"ashlar-{role}.{NAMESPACE}.svc.cluster.local"
        route = ["--noproxy", "*", "--cacert", authority, "--resolve", f"{name}:{port}:{release.pods[f'{role}-0'].address}"]
        return run("curl", "-sS", "--fail-with-body", *route, *options, f"{scheme}://{name}:{port}{path}")

    signed = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{key['access_key']}:{key['secret_key']}", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    curl("s3", "https", 9000, "/bucket", *signed, "-X", "PUT")
    curl("s3", "https", 9000, "/bucket/key", *signed, "-X", "PUT", "--data-binary", "x" * 100_000)
    release.ashlar("fs chmod -R a+rX /s3/bucket")
    assert curl("hdfs", "http", 9820, "/webhdfs/v1/s3/bucket/key?op=OPEN&user.name=nobody", "--location") == "x" * 100_000
    monitors = get("servicemonitors")["items"]
    assert len(monitors) == 4
    for monitor in monitors:
        endpoint, service = monitor["spec"]["endpoints"][0], get(f"service/{monitor['metadata']['name']}")
        assert monitor["spec"]["selector"]["matchLabels"].items() <= service["metadata"]["labels"].items()
        port = next(port["port"] for port in service["spec"]["ports"] if port["name"] == endpoint["port"])
        role = monitor["metadata"]["name"].removeprefix("ashlar-")
        # Prometheus names the address of the pod.
        host = f"Host: {release.pods[f'{role}-0'].address}:{port}"
        assert "ashlar_" in curl(role, endpoint.get("scheme", "http"), port, endpoint["path"], "-H", host)


def whoami(release, token):
    """Runs `ashlar whoami` in a pod, with the chart's configuration for pods and a token. Returns its output or its error."""
    configuration = base64.b64decode(get("secret/ashlar-client")["data"]["client.toml"]).decode()
    script = 'cd "$(mktemp -d -p /run/ashlar)"; echo "$1" >client.toml; echo "$2" >token; ASHLAR_CONFIG=client.toml ashlar whoami 2>&1 || echo refused'
    return release.pods["s3-0"].exec("bash", "-c", script, "-", configuration, token)


def test_only_a_trusted_service_account_signs_in_and_only_with_its_audience(release):
    for account in ("etl", "other"):
        kubectl("create", "serviceaccount", account)
    token = kubectl("create", "token", "etl", "--audience=ashlar").strip()
    assert re.search(r"etl.*2000", whoami(release, token), re.DOTALL)
    assert json.loads(release.ashlar("admin user show etl --json"))["groups"] == TRUSTED["groups"]
    assert re.search("audience.*refused", whoami(release, kubectl("create", "token", "etl")), re.DOTALL)
    assert re.search("trust.*refused", whoami(release, kubectl("create", "token", "other", "--audience=ashlar")), re.DOTALL)

    name = f"ashlar-hdfs.{NAMESPACE}.svc.cluster.local"
    route = ["--cacert", "/tls/ca.crt", "--resolve", f"{name}:9820:{release.pods['hdfs-0'].address}"]
    url = f"https://{name}:9820/webhdfs/v1/?op=GETHOMEDIRECTORY"
    assert json.loads(release.pods["s3-0"].exec("curl", "-sS", *route, "-H", f"Authorization: Bearer {token}", url)) == {"Path": "/user/etl"}


def test_declarations_of_the_manual_are_applied(release, tmp_path):
    (values := tmp_path / "values.yaml").write_text(blocks(PAGE, "Users, keys and buckets", "yaml")[0])
    run("bash", "-ec", blocks(PAGE, "Users, keys and buckets")[0])
    run("helm", "upgrade", "--no-hooks", "ashlar", CHART, "--reuse-values", f"--values={values}")
    release.run_job("finish-setup")
    secret = base64.b64decode(get("secret/s3-keys")["data"]["backup"]).decode()
    curl = ["curl", "-sS", "--cacert", "/tls/ca.crt", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"backup:{secret}"]
    curl += ["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    assert "<Status>Enabled" in release.pods["s3-0"].exec(*curl, "https://localhost:9000/backups?versioning=")
    assert "AccessDenied" in release.pods["s3-0"].exec(*curl, "-X", "PUT", "https://localhost:9000/other")


def test_zones_are_racks(release):
    assert set(re.findall(r"/zone\d", release.ashlar("admin report"))) >= {"/zone0", "/zone1", "/zone2"}


def test_repeated_jobs_keep_the_keys_and_founders_are_fixed(release):
    secrets = get("secret/ashlar-cluster")["data"], get("secret/ashlar-gateway")["data"]
    release.run_job("create-keys")
    release.run_job("finish-setup")
    assert secrets == (get("secret/ashlar-cluster")["data"], get("secret/ashlar-gateway")["data"])
    assert not any(name.startswith("founder") for name in secrets[0])
    assert len(kubectl("get", "secrets", "--selector=app.kubernetes.io/instance=ashlar", "--output=name").split()) == 5
    with pytest.raises(RuntimeError, match="namenode.replicas must stay 3"):
        run("helm", "upgrade", "--no-hooks", "ashlar", CHART, "--reuse-values", "--set=namenode.replicas=5")


@pytest.mark.parametrize("role", ["namenode", "datanode"])
def test_restart_waits_until_the_other_pods_are_back(release, role):
    release.pods.pop(f"{role}-2").stop("KILL")
    node = f"ashlar-{role}-1" + (f".ashlar-namenode.{NAMESPACE}.svc.cluster.local:8020" if role == "namenode" else "")
    check = ["bash", "-c", f"ashlar admin ok-to-stop {node}; echo $?"]
    release.until("the loss is known", lambda: release.pods["namenode-0"].exec(*check).endswith("\n3\n"))
    hooks = release.pods[f"{role}-1"].start_hooks()
    log = release.sandbox.directory / f"ashlar-{role}-1.hooks.log"
    release.until("the stop is refused", log.read_text)
    with pytest.raises(subprocess.TimeoutExpired):
        pytest.fail(f"the hook ended with {hooks[0].wait(3)}: {log.read_text()}")
    release.start(f"{role}-2")
    assert not any(hook.wait(300) for hook in hooks)
    assert not any(release.pods.pop(f"{role}-1").stop())
    release.start(f"{role}-1")
    assert_file_is_intact(release)


def test_cluster_returns_after_all_pods_have_moved(release):
    names = list(release.pods)
    for name in names:
        release.pods.pop(name).stop("KILL")
    release.start(*names)
    assert_file_is_intact(release)


def test_volume_outlives_the_driver(release):
    release.start("csi-controller-0")
    controller = CsiClient(release.pods["csi-controller-0"].volumes["socket"] / "csi.sock")
    volume = controller.create("claim")
    release.start("csi-mount-0", "csi-node-0")
    plugin, pods = (release.pods["csi-node-0"].volumes[name] for name in ("plugin", "pods"))
    release.until("the node has its mount", (plugin / "volumes" / volume).exists)
    node = CsiClient(plugin / "csi.sock")
    node.publish(volume, "/var/lib/kubelet/pods/writer")
    node.publish(volume, "/var/lib/kubelet/pods/reader", read_only=True)
    with (pods / "writer/log").open("wb", buffering=0) as log:
        log.write(b"before ")
        for name in ("csi-node-0", "csi-controller-0"):
            release.pods.pop(name).stop("KILL")
        log.write(b"during ")
        release.start("csi-node-0", "csi-controller-0")
        log.write(b"after")
    assert (pods / "reader/log").read_text() == "before during after"
    run("sh", "-ec", "mkdir -m 2770 group; chgrp 2000 group", cwd=pods / "writer")
    assert run_as(1000, [2000], "echo text >group/file; ls group", pods / "writer").stdout == "file\n"
    with pytest.raises(OSError, match="Read-only"):
        (pods / "reader/log").write_text("")
    for name in ("writer", "reader"):
        CsiClient(plugin / "csi.sock").unpublish(volume, f"/var/lib/kubelet/pods/{name}")
    assert list(pods.iterdir()) == []
    controller = CsiClient(release.pods["csi-controller-0"].volumes["socket"] / "csi.sock")
    controller.snapshot(volume, "snapshot")
    for claim in blocks("docs/operations/csi.md", "Claims", "yaml"):
        run("kubectl", "create", "--filename=-", stdin=claim)


def test_datanode_joins_and_is_in_service_again_after_a_removal(release):
    def service():
        datanodes = json.loads(release.ashlar("admin report --json"))["datanodes"]
        return [(datanode["rack"], datanode["state"], datanode["service"]) for datanode in datanodes if datanode["host"] == "ashlar-datanode-3"]

    run("bash", "-ec", without_hooks(blocks(PAGE, "Add and remove datanodes")[0]), cwd=CHECKOUT)
    assert kubectl("get", "statefulset/ashlar-datanode", "--output=jsonpath={.spec.replicas}") == "4"
    release.start("datanode-3")
    release.until("it is registered", lambda: service() == [("/zone3", "alive", "in-service")])
    release.follow("Add and remove datanodes", slice(1, 2))
    removed = release.pods.pop("datanode-3")
    removed.stop()
    removed.lose_volume()
    release.start("datanode-3")
    release.until("it is in service", lambda: service() == [("/zone3", "alive", "in-service")])


def test_namenode_is_replaced_after_the_loss_of_its_volume(release):
    heading, pod = "A namenode has lost its volume", release.pods.pop("namenode-2")
    pod.stop("KILL")
    pod.lose_volume()
    release.follow(heading, slice(1))
    release.start("namenode-2")
    release.follow(heading, slice(-1, None))
    assert_file_is_intact(release)
    assert 'name = "kubernetes"' in release.pods["namenode-2"].exec("cat", "/run/ashlar/config/with-sign-on.toml")


def test_empty_volume_of_a_datanode_keeps_its_key_until_the_operator_decides(release):
    name, log = "datanode-2", release.sandbox.directory / "ashlar-datanode-2.prepare.log"

    def start_on_empty_volume():
        log.write_text("")
        release.pods[name] = Pod(release.sandbox, "statefulset/ashlar-datanode", 2, "node2")
        release.until("it asks", lambda: not release.pods[name].supervise() and "replace-lost-volume" in log.read_text())

    def stop():
        pod = release.pods.pop(name)
        pod.stop("KILL")
        return pod.volumes["data"]

    volume = stop()
    disk = volume.rename(volume.with_name("unmounted"))
    start_on_empty_volume()
    shutil.rmtree(stop())
    disk.rename(volume)
    release.start(name)
    assert_file_is_intact(release)

    shutil.rmtree(stop())
    start_on_empty_volume()
    release.follow("A datanode has lost its volume", slice(1))
    release.start()
    release.follow("A datanode has lost its volume", slice(-1, None))
    assert_file_is_intact(release)
    assert not (volume / "replace-lost-volume").exists()


@pytest.mark.usefixtures("release")
def test_disks_grow_as_the_page_says():
    upgrade = ["helm", "upgrade", "--no-hooks", "ashlar", CHART, "--reuse-values"]
    with pytest.raises(RuntimeError, match="datanode.storage.size cannot change from 100Gi"):
        run(*upgrade, "--set=datanode.storage.size=200Gi")
    # No controller runs that would release the pods and finish the deletion.
    commands = without_hooks(blocks(PAGE, "Grow the disks")[-1]).replace("--cascade=orphan", "--cascade=background")
    run("bash", "-ec", commands, cwd=CHECKOUT)
    assert get("statefulset/ashlar-datanode")["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]["requests"] == {"storage": "200Gi"}
    run(*upgrade, "--set=datanode.storage.size=204800Mi")


def mount_template(*options):
    found = json.loads(kubectl("get", "daemonsets", "--selector=app.kubernetes.io/component=csi-mount", "--output=json", *options))["items"][0]
    return found["spec"]["template"]["spec"]


@pytest.mark.usefixtures("release")
def test_upgrade_changes_the_mounts_only_on_request():
    def upgrade(setting):
        run("helm", "upgrade", "--no-hooks", "ashlar", CHART, "--reuse-values", "--set", setting)
        return mount_template()

    before = mount_template()
    assert upgrade("image.tag=next") == before
    assert upgrade("csi.mount.revision=1")["containers"][0]["image"].endswith(":next")
    assert upgrade("csi.mountOptions={durability=fsync}")["containers"][0]["args"][-1] == "-o=durability=fsync"


@pytest.mark.usefixtures("release")
def test_service_accounts_come_and_go_with_their_values():
    def accounts(settings):
        run("helm", "upgrade", "--no-hooks", "ashlar", CHART, "--reuse-values", "--set-json=signOn.trust=[]", f"--set=hdfs.signOn=false,{settings}")
        return get("statefulset/ashlar-namenode")["spec"]["template"]["spec"]["serviceAccountName"], mount_template()["serviceAccountName"]

    assert accounts("csi.signOn.enabled=true") == ("ashlar-namenode", "ashlar-csi-mount")
    assert accounts("csi.signOn.enabled=false,signOn.kubernetes.enabled=false") == ("default", "default")


@pytest.mark.usefixtures("release")
# The chart of 0.3.0 has no checksum of the mounts, and is upgraded by a rule of its own.
@pytest.mark.parametrize("commit", [RELEASE_0_3, LAST_RELEASE])
def test_upgrade_from_a_release_keeps_all_resources(tmp_path, commit):
    """The API server refuses changes of selectors and volume claims, and `--reuse-values` leaves out the defaults of new values."""
    run("sh", "-c", f"git -C {CHECKOUT} archive {commit}:packaging/helm | tar -x", cwd=tmp_path)
    name = f"from-{commit}"
    namespace = f"--namespace={name}"
    names = f"--set=image.repository=ashlar,csi.driverName=csi.{name},csi.storageClassName={name}"

    def resources():
        kinds = "statefulsets,deployments,daemonsets,services,serviceaccounts,csidrivers,storageclasses"
        items = json.loads(kubectl("get", kinds, namespace, "--output=json"))["items"]
        return {(item["kind"], item["metadata"]["name"], item["metadata"]["uid"]) for item in items}

    run("helm", "install", "--no-hooks", name, tmp_path / "ashlar", namespace, "--create-namespace", names, *EVERYTHING)
    before, mount = resources(), mount_template(namespace)
    run("helm", "upgrade", "--no-hooks", name, CHART, namespace, "--reuse-values")
    assert mount_template(namespace) == mount
    run("helm", "upgrade", "--no-hooks", name, CHART, namespace, "--reuse-values", "--set=csi.mount.revision=1")
    assert mount_template(namespace)["hostPID"]
    assert {"StatefulSet", "CSIDriver"} <= {kind for kind, _, _ in before}
    assert not before - resources()
