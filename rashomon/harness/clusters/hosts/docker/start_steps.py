"""The keys of a service that Compose applies only when it starts or stops a container.

Rashomon starts the containers itself, so it has to apply each of these keys, or reject it.
"""

from __future__ import annotations

import io
import posixpath
import tarfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future
from typing import Any

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.hosts.docker.engine import Container, Engine
from rashomon.harness.systems.compose.file import ComposeFile, Service

_ADVICE_BY_KEY = {
    "pre_start": "move the command to a service, and depend on it with `condition: service_completed_successfully`",
    "provider": "replace it with an `image`",
    "models": "run the model as a service",
    "use_api_socket": "mount /var/run/docker.sock instead",
    "ipv6_address": "remove it, because containers communicate over IPv4 in a test",
    "external_links": "add that container to the file as a service",
}
_DIRECTORY_BY_KIND = {"configs": "/", "secrets": "/run/secrets"}
_DEFAULT_MODE = 0o444


def reject_unsupported_keys(file: ComposeFile) -> None:
    """Raise `ClusterError` if a service that the test starts has a key that would have no effect."""
    own_names = {*file.services, *(service.get("container_name") for service in file.services.values())}
    for name, service in file.services.items():
        networks = (service.get("networks") or {}).values()
        values = service | {
            "ipv6_address": any((options or {}).get("ipv6_address") for options in networks),
            "external_links": {link.partition(":")[0] for link in service.get("external_links", ())} - own_names,
        }
        for key, advice in _ADVICE_BY_KEY.items():
            if values.get(key):
                raise ClusterError(f"{name} has `{key}` in {file.path}, which a test cannot apply: {advice}")


def inline_files(name: str, service: Service, file: ComposeFile) -> bytes:
    """Return a tar archive of the service's configs and secrets that come from `content` or `environment`, or an empty
    value if there are none. Compose mounts the others.
    """
    if not (files := list(_inline_files(name, service, file))):
        return b""
    with io.BytesIO() as buffer:
        with tarfile.open(fileobj=buffer, mode="w") as archive:
            for entry, content in files:
                archive.addfile(entry, io.BytesIO(content))
        return buffer.getvalue()


def _inline_files(name: str, service: Service, file: ComposeFile) -> Iterator[tuple[tarfile.TarInfo, bytes]]:
    for kind, directory in _DIRECTORY_BY_KIND.items():
        for reference in service.get(kind) or ():
            use: dict[str, Any] = {"source": reference} if isinstance(reference, str) else reference
            definition = file.config[kind][use["source"]]
            what = f"`{kind}: {use['source']}` of {name}"
            text = definition.get("content", "").replace("$$", "$")
            if variable := definition.get("environment"):
                if (kind, use["source"]) not in file.variable_contents:
                    raise ClusterError(f"{what} needs the variable {variable}: set it in your shell or in .env")
                text = file.variable_contents[kind, use["source"]]
            if not text:  # Compose creates no empty file either
                continue
            if service.get("read_only"):
                raise ClusterError(f"{what} cannot be written, because the service is `read_only`: use `file`")
            entry = tarfile.TarInfo(posixpath.join(directory, use.get("target") or use["source"]).lstrip("/"))
            content = text.encode("utf-8", "surrogateescape")
            mode = use.get("mode", _DEFAULT_MODE)
            entry.size, entry.mtime, entry.mode = len(content), int(time.time()), _parse_mode(mode)
            if not all(str(use.get(key, 0)).isdecimal() for key in ("uid", "gid")):
                raise ClusterError(f"the `uid` and `gid` in {what} must be numbers")
            entry.uid, entry.gid = int(use.get("uid", 0)), int(use.get("gid", 0))
            yield entry, content


def _parse_mode(mode: str | int) -> int:
    return int(mode, 8) if isinstance(mode, str) else mode


def run_hooks(engine: Engine, container: Container, service: Service, key: str, seconds: float) -> None:
    """Run the commands of `post_start` or `pre_stop` in order. Raises `ClusterError` if one fails or takes too long."""
    for hook in service.get(key) or ():
        done = Future[None]()
        threading.Thread(target=_run_hook, args=(engine, container, hook, done), name=key, daemon=True).start()
        try:
            done.result(seconds)
        except TimeoutError:
            raise ClusterError(
                f"`{key}` of {container.part} did not end within {seconds:.0f} s: fix it, or raise `ready_seconds`"
            ) from None
        except ClusterError as error:
            raise ClusterError(f"`{key}`: {error}") from error


def _run_hook(engine: Engine, container: Container, hook: dict[str, Any], done: Future[None]) -> None:
    def literal(value: Any) -> str:
        return str(value).replace("$$", "$")

    variables = {name: literal(value) for name, value in hook.get("environment", {}).items() if value is not None}
    options = {"user": hook.get("user", ""), "privileged": hook.get("privileged"), "workdir": hook.get("working_dir")}
    try:
        engine.execute(container, *map(literal, hook["command"]), environment=variables, **options)
        done.set_result(None)
    except ClusterError as error:
        done.set_exception(error)
