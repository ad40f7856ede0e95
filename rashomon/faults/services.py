"""The services of a Compose project, as faults see them.

Each container has one name. The instances of the services that clients talk to are the replicas `n1`, `n2`, and so on.
Every other container is named after its service, such as `db` or `worker-2`. A cluster accepts such a name wherever it
accepts a replica's name, but clients, majorities and target keywords such as `all` cover only the replicas.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from rashomon.faults.cluster import Cluster, Link, all_links

SERVICE_PREFIX = "service "
"""Marks a target as the name of a service, even if the name has another meaning, as in `service primary`."""


@dataclass(frozen=True)
class ServiceMap:
    """The containers of a Compose project by service, and the links between them. Empty for any other cluster."""

    instances: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The names of each service's containers, as in `{"api": ("n1", "n2"), "db": ("db",)}`."""
    others: tuple[str, ...] = ()
    """The names of the containers that are not replicas."""
    links: tuple[Link, ...] = ()
    """The links between containers that share a network, except those between two replicas."""
    reserved: frozenset[str] = frozenset()
    """The services that only `service NAME` selects, because their name has another meaning as a target."""
    unavailable: Mapping[str, str] = field(default_factory=dict)
    """For each service of the file that faults cannot affect, a clause that gives the reason."""
    toxiproxies: frozenset[str] = frozenset()
    """The `others` that run Toxiproxy, which only carries the links between the remaining containers."""

    @property
    def may_be_application(self) -> bool:
        """Whether a container other than the replicas may have data, or a part in handling requests."""
        return not self.toxiproxies.issuperset(self.others)

    def resolve(self, name: str) -> tuple[str, ...]:
        """Return the containers that a name such as `api`, `worker-2` or `service primary` refers to, if any."""
        if name in self.others:
            return (name,)
        return () if name in self.reserved else self.instances.get(name.removeprefix(SERVICE_PREFIX), ())

    def service_of(self, container: str) -> str | None:
        return next((service for service, names in self.instances.items() if container in names), None)

    @property
    def targets(self) -> list[str]:
        """The target that selects each service."""
        return [SERVICE_PREFIX + service if service in self.reserved else service for service in self.instances]


NO_SERVICES = ServiceMap()


def services_of(cluster: Cluster) -> ServiceMap:
    """Return the services of a cluster. A cluster that has services provides them as its attribute `services`."""
    return getattr(cluster, "services", NO_SERVICES)


def targets_of(cluster: Cluster) -> tuple[str, ...]:
    """Return the names of everything that a fault can kill or pause: the replicas, and then the other containers."""
    return (*cluster.replicas, *services_of(cluster).others)


def every_link(replicas: tuple[str, ...], services: ServiceMap) -> tuple[Link, ...]:
    """Return the links of the replicas and the clients, followed by those of the other containers."""
    return (*all_links(replicas), *services.links)
