"""The CSI driver and the example pods of the manual under a real kubelet, with projected tokens instead of keys."""

import json
import re
import time

import pytest
import yaml
from harness.commands import blocks, succeeds
from kubernetes import create, get, kubectl
from node import IMAGE, Node
from workloads import APPS, PAGE, Workload, ashlar, chart_values, create_from_manual, follow, install, is_ready

LOGIN_SECONDS = 20
# The requests of an SDK, with its variables.
S3_CLIENT = r"""
curl() { command curl --silent --show-error --fail-with-body --cacert "$AWS_CA_BUNDLE" "$@"; }
reply=$(curl "$AWS_ENDPOINT_URL" -d Action=AssumeRoleWithWebIdentity -d Version=2011-06-15 -d RoleSessionName=test \
    --data-urlencode "RoleArn=$AWS_ROLE_ARN" --data-urlencode "WebIdentityToken@$AWS_WEB_IDENTITY_TOKEN_FILE")
field() { grep -oP "<$1>\K[^<]*" <<<"$reply"; }
curl --aws-sigv4 "aws:amz:$AWS_DEFAULT_REGION:s3" --user "$(field AccessKeyId):$(field SecretAccessKey)" -H "x-amz-security-token: $(field SessionToken)" \
    -H "x-amz-content-sha256: UNSIGNED-PAYLOAD" -X PUT "$AWS_ENDPOINT_URL/from-pod"
"""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with Node(tmp_path_factory.mktemp("node")) as made:
        example = yaml.safe_load(blocks(PAGE, "Single sign-on", "yaml")[0])
        values = chart_values(nodes=1, gateways=1)
        values["namenode"]["settings"] = {"login_lifetime": f"{LOGIN_SECONDS}s"}
        values["signOn"] = {key: example["signOn"][key] for key in ("kubernetes", "trust")}
        values["csi"] |= example["csi"]
        install(made, values)
        made.register_driver()
        made.until("the setup is complete", lambda: succeeds("kubectl", "get", "secret/ashlar-client"))
        kubectl("create", "namespace", "apps")
        follow(made, "Pods without keys")
        yield made


def run_example(node, number, **changes):
    """Runs a pod of the manual to its end, and returns its output."""
    pod = yaml.safe_load(blocks(PAGE, "Pods without keys", "yaml")[number])
    pod["metadata"]["namespace"] = "apps"
    pod["spec"]["containers"][0] |= {"image": f"{IMAGE}:{node.version}"} | changes
    name = f"pod/{pod['metadata']['name']}"
    create(pod)

    def phase():
        return kubectl("get", APPS, name, "--output=jsonpath={.status.phase}")

    node.until(f"{name} has ended", lambda: phase() in ("Succeeded", "Failed"))
    output = kubectl("logs", APPS, name)
    assert phase() == "Succeeded", output
    kubectl("delete", APPS, name)
    return output


def test_pod_signs_in_with_its_token_file(node):
    assert re.search(r"etl.*2000", run_example(node, 0), re.DOTALL)


def test_pod_gets_temporary_credentials(node):
    node.until("the gateway is ready", lambda: is_ready("--selector=app.kubernetes.io/component=s3"))
    # Without kube-proxy, the address of the Service leads nowhere.
    address = kubectl("get", "pods", "--selector=app.kubernetes.io/component=s3", "--output=jsonpath={.items[0].status.podIP}")
    script = S3_CLIENT.replace("--silent", f"--connect-to ::{address}: --silent")
    # The kubelet turns `$$` into `$`, and would otherwise expand `$(NAME)`.
    run_example(node, 1, command=["bash", "-ec", script.replace("$", "$$")], args=[])
    assert json.loads(ashlar("fs", "stat", "--json", "/s3/from-pod"))[0]["uid"] == 2000


def test_volume_serves_many_users_and_keeps_locks_across_renewals(node):
    assert not succeeds("kubectl", "get", "secret/ashlar-csi")
    create_from_manual("Claims")
    writer = Workload(node, "writer", ["shared"], fsGroup=2000)
    writer.run("cd /shared; mkdir -m 2770 group; chgrp 2000 group; seq 100000 >group/file")
    writer.run("exec 3>/shared/lock; flock 3; sleep infinity </dev/null >/dev/null 2>&1 &")
    stranger = Workload(node, "stranger", ["shared"], runAsUser=1001)
    assert "Permission denied" in stranger.error_of("cat /shared/group/file")

    end = time.monotonic() + 2 * LOGIN_SECONDS
    node.until("two logins have passed", lambda: writer.run("echo line >>/shared/log") or time.monotonic() > end)
    assert "held" in stranger.error_of("flock --nonblock /shared/lock true || echo held >&2")
    assert stranger.run("touch /shared/new; stat -c %u /shared/new /shared/group") == "1001\n1000\n"
    for role in ("controller", "mount"):
        (pod,) = (pod for pod in get("pods")["items"] if f"csi-{role}" in pod["metadata"]["name"])
        assert sorted(kubectl("exec", pod["metadata"]["name"], "--", "ls", "/keys").split()) == ["client.toml", "token"]
        assert "key" not in kubectl("exec", pod["metadata"]["name"], "--", "sed", "/^cluster_key/d", "/keys/client.toml")


def test_distrusted_account_is_refused(node):
    ashlar("admin", "user", "distrust", "etl", "--provider=kubernetes", "--subject=system:serviceaccount:apps:etl")
    assert "trust" in run_example(node, 0, command=["bash", "-c", "! ashlar whoami"], args=[])
