"""A failed build names its service, its cause and a fix. The samples are shortened outputs of real builders."""

from __future__ import annotations

from unittest.mock import Mock

import pytest
from inline_snapshot import snapshot

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.hosts.docker import compose
from rashomon.harness.clusters.hosts.docker.compose import BuildError, is_failed_build
from rashomon.harness.clusters.hosts.docker.generated_file import GeneratedFile
from rashomon.harness.systems.compose.file import ComposeFile
from tests.support.empty_engine import empty_engine

CONTEXT = "Sending build context to Docker daemon  3.072kB\n\n"
BASE = f"{CONTEXT}Step 1/2 : FROM base\n ---> 81ff9e9b06e5\n"
EARLIER_BUILD = f"{BASE}Step 2/2 : RUN true\n ---> 78da3ca427b6\nSuccessfully built 78da3ca427b6\n"
REFUSED = 'Get "http://127.0.0.1:1/v2/": dial tcp 127.0.0.1:1: connect: connection refused'
NOT_COPIED = "COPY failed: file not found in build context or excluded by .dockerignore: stat a.txt"
NOT_PARSED = "dockerfile parse error line 2: unknown instruction: RUNN"
NOT_RUN = "executor failed running [/bin/sh -c make]: exit code: 3"
FRONTEND = "failed to solve with frontend dockerfile.v0: failed to create LLB definition"

CLASSIC = {
    "base": (f"{CONTEXT}Step 1/1 : FROM 127.0.0.1:1/missing\n", REFUSED),
    "run": (
        f"{BASE}Step 2/2 : RUN make\n ---> Running in 1feed6e1931e\none\n\x1b[91mtwo\n\x1b[0m"
        "Removing intermediate container 1feed6e1931e\n",
        "The command '/bin/sh -c make' returned a non-zero code: 3",
    ),
    "copy": (f"{BASE}Step 2/2 : COPY a.txt /\n", NOT_COPIED),
    "syntax": (CONTEXT, f"Error response from daemon: {NOT_PARSED}"),
}
BUILDKIT = {
    "base": (f"#3 [internal] load metadata for 127.0.0.1:1/missing\n#3 ERROR: {REFUSED}\n", f"{FRONTEND}: {REFUSED}"),
    "run": (
        "#5 [api-1 2/2] RUN make\n#5 0.852 one\n#6 [web-1 2/2] RUN true\n#6 0.1 other\n#5 0.853 two\n"
        f"#5 ERROR: {NOT_RUN}\n------\n > [api-1 2/2] RUN make:\n0.852 one\n0.853 two\n------\n",
        NOT_RUN,
    ),
    "copy": (f"#6 [2/2] COPY a.txt /\n#6 ERROR: {NOT_COPIED}\n", NOT_COPIED),
    "syntax": ("#2 [internal] load .dockerignore\n#2 DONE 0.1s\n", f"rpc error: code = Unknown desc = {NOT_PARSED}"),
}


def classic_in_compose_1(failure):
    steps, cause = CLASSIC[failure]
    errors = (
        f"Building api-1\nDEPRECATED: The legacy builder\n\n{cause}\nService 'api-1' failed to build : Build failed\n"
    )
    return EARLIER_BUILD + steps, errors


def classic_in_current_compose(failure):
    steps, cause = CLASSIC[failure]
    return steps, f" Image shop-api Building \n{cause}\n"


def buildkit_in_compose_1(failure):
    steps, cause = BUILDKIT[failure]
    return (
        "",
        f"{steps}ERROR: failed to build: failed to solve: {cause}\nService 'api-1' failed to build : Build failed\n",
    )


def buildkit_with_bake(failure):
    steps, cause = BUILDKIT[failure]
    return steps, f"target api-1: failed to solve: {cause}\n\nView build details: docker-desktop://dashboard/build\n"


def build(directory, run_compose, services=("api",)):
    """Generate a project in which `run_compose` fails, and return the error's message."""
    config = {"services": {name: {"build": {"context": f"/shop/{name}"}} for name in services}}
    config["services"]["api"]["deploy"] = {"replicas": 2}
    file = ComposeFile(directory / "compose.yml", config, ["api"], {})
    instances = file.instances(2)
    generated = GeneratedFile(directory / "compose.json", instances, Mock(), run_compose, lambda name: {}, Mock())
    with pytest.raises(ClusterError) as caught:
        generated.write(file)
    return str(caught.value)


@pytest.mark.parametrize(
    "streams_of", [classic_in_compose_1, classic_in_current_compose, buildkit_in_compose_1, buildkit_with_bake]
)
def test_all_builders_give_the_same_explanations(streams_of):
    errors = {failure: BuildError(*streams_of(failure)) for failure in CLASSIC}
    assert all(is_failed_build(streams_of(failure)[1]) for failure in CLASSIC)
    assert {failure: str(error) for failure, error in errors.items()} == {
        "base": f"the base image in `FROM 127.0.0.1:1/missing` cannot be pulled ({REFUSED})",
        "run": "`RUN make` exited with code 3 (output: one / two)",
        "copy": f"`COPY a.txt /` failed ({NOT_COPIED})",
        "syntax": NOT_PARSED,
    }
    assert {failure: error.advice("/shop") for failure, error in errors.items()} == snapshot(
        {
            "base": "Check the image's name in /shop/Dockerfile, the connection to its registry, and `docker login`",
            "run": "Fix /shop/Dockerfile",
            "copy": "Check the step in /shop/Dockerfile: its files must be in /shop, and not in .dockerignore",
            "syntax": "Fix /shop/Dockerfile",
        }
    )


@pytest.mark.slow
def test_a_long_step_and_its_output_are_shortened():
    output = f"{BASE}Step 2/2 : RUN {'make; ' * 100}\n" + f"{'word ' * 100}\n" * 100 + "the end\n"
    message = str(BuildError(output, CLASSIC["run"][1]))
    assert len(message) < 1000
    assert message.endswith("the end)")


def test_a_step_of_an_earlier_build_is_not_blamed():
    error = BuildError(EARLIER_BUILD, "unable to prepare context\nService 'api-1' failed to build : Build failed\n")
    assert str(error) == "unable to prepare context"
    assert error.advice(".") == snapshot("Check that `docker compose build` works in your project")


def test_a_failure_after_a_build_is_not_a_failed_build():
    assert not is_failed_build(" Image replica Building \n Image replica Built \nError: port is already allocated\n")
    assert not is_failed_build("Building n1\nERROR: for n1  Cannot start service n1: port is already allocated\n")


@pytest.mark.parametrize(
    ("streams_of", "builds"), [(classic_in_compose_1, 1), (buildkit_with_bake, 1), (classic_in_current_compose, 3)]
)
def test_the_failed_service_has_the_users_name(tmp_path, streams_of, builds):
    def fail_for_api(command, *keys):
        if "api-1" in keys:
            raise BuildError(*streams_of("run"))

    run_compose = Mock(side_effect=fail_for_api)
    assert build(tmp_path, run_compose, ["admin", "api", "worker"]) == snapshot(
        "cannot build the service api: `RUN make` exited with code 3 (output: one / two). Fix /shop/api/Dockerfile"
    )
    assert run_compose.call_count <= builds


def test_a_failed_build_of_the_builtin_cluster_recommends_make_images(tmp_path, monkeypatch):
    output, errors = classic_in_current_compose("base")
    (tmp_path / "output").write_text(output)
    (tmp_path / "errors").write_text(errors)
    script = f"cd {tmp_path}; cat output; cat errors >&2; exit 1"
    monkeypatch.setattr(compose, "compose_command", lambda: ("sh", "-c", script, "sh"))
    with empty_engine() as address, pytest.raises(ClusterError) as caught:
        monkeypatch.setenv("DOCKER_HOST", address)
        compose.up("test", ["n1"], {})
    assert str(caught.value) == snapshot(
        "cannot build the image of the replicas: the base image in `FROM 127.0.0.1:1/missing` cannot be pulled "
        '(Get "http://127.0.0.1:1/v2/": dial tcp 127.0.0.1:1: connect: connection refused). '
        "Run `make images` in a clone of the Rashomon repository, which also works without a registry"
    )
