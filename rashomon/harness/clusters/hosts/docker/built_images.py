"""Gives the images that a test builds their own names, so that a build does not replace an image of the user."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

from rashomon.common.errors import BadInput
from rashomon.harness.systems.compose.file import ComposeFile, Service
from rashomon.harness.systems.compose.format import ComposeService, Project

_PUBLISHING_KEYS = ("tags", "cache_to")
_COPIED_FROM = re.compile(r"(?:--|[=,])from=([^\s,]+)")


def private_names(file: ComposeFile) -> dict[str, str]:
    """Return the test's name for each image that the file builds, by the user's name with its tag."""
    built = set(_image_by_builder(file).values())
    renamed = built - _bases(file) if len(built) > 1 else built
    private_by_image: dict[str, str] = {}
    for image in sorted(renamed):
        name = "rashomon-build-" + re.sub(r"[^a-z0-9]+", "-", image.lower())
        is_taken = name in private_by_image.values()
        private_by_image[image] = f"{name}-{len(private_by_image)}" if is_taken else name
    return private_by_image


def use_private_image(service: Service, name: str, file: ComposeFile, private_by_image: Mapping[str, str]) -> None:
    """Change the definition of the service `name`, which may also use an image that another service builds."""
    image = _image_of(file, name)
    service["image"] = private_by_image.get(_with_tag(image), image)
    if service.get("pull_policy") != "never":  # a pull would replace the user's image too
        service.pop("pull_policy", None)
    if "build" in service:
        service["build"] = without_publishing(service["build"])


def without_publishing(build: str | Mapping[str, Any]) -> str | dict[str, Any]:
    """Return the value of `build` without the keys that store the result under other names."""
    return build if isinstance(build, str) else {key: build[key] for key in build if key not in _PUBLISHING_KEYS}


def replaced_images(file: ComposeFile) -> dict[str, str]:
    """Return each image that has to be built under the user's name, by the service that builds it."""
    private_by_image = private_names(file)
    return {name: image for name, image in _image_by_builder(file).items() if image not in private_by_image}


def _image_by_builder(file: ComposeFile) -> dict[str, str]:
    return {name: _with_tag(_image_of(file, name)) for name, service in file.services.items() if "build" in service}


def _image_of(file: ComposeFile, name: str) -> str:
    project = file.config.get("name") or re.sub(r"[^a-z0-9_-]", "", file.path.parent.name.lower())
    return str(file.services[name].get("image") or f"{project}-{name}")


def _bases(file: ComposeFile) -> set[str]:
    """Return the images that a service's Dockerfile extends or copies from, except that service's own image."""
    with suppress(BadInput):
        services = Project(file.path).services.values()
        return {
            _with_tag(base)
            for service in services
            for base in _named_images(service)
            if service.name in file.services and _with_tag(base) != _with_tag(_image_of(file, service.name))
        }
    return set()


def _named_images(service: ComposeService) -> Iterator[str]:
    """Yield the images in the service's Dockerfile. A name of an earlier stage is not an image."""
    stages = set()
    for base, stage in service.stages:
        if base not in stages:
            yield base
        stages.add(stage)
    yield from set(_COPIED_FROM.findall(service.dockerfile)) - stages


def _with_tag(image: str) -> str:
    return image if ":" in image.rpartition("/")[2] else f"{image}:latest"
