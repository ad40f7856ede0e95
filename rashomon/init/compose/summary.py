"""The text in which `rashomon init` says what it guessed from a compose file, and what it could not tell."""

from __future__ import annotations

from collections.abc import Iterator

from rashomon.common.text import counted, join_names, list_names
from rashomon.harness.systems.compose.format import ComposeService, Project
from rashomon.harness.systems.compose.roles import Role, database_of, is_sql_database
from rashomon.init.compose.choice import Group, Guess, size_of


def describe_services(guess: Guess) -> list[str]:
    """Return a line with the role of each service."""
    width = max(len(service.name) for service in guess.services)
    return [f"  {service.name:<{width}}  {_describe(service, guess.roles[service.name])}" for service in guess.services]


def _describe(service: ComposeService, role: Role) -> str:
    if role is Role.INACTIVE:
        profiles = ", ".join(service.profiles)
        return f"{role.value} ({f'profile {profiles}' if service.instances else '0 instances'})"
    database = database_of(service) if role is Role.DATABASE else None
    title = f" ({database.title})" if database else ""
    count = f", {service.instances} instances" if service.instances > 1 else ""
    return f"{role.value}{title}{count}"


def describe_choice(guess: Guess, replicas: Group, is_guessed: bool) -> Iterator[str]:
    """Yield the sentences that name the replicas, and the other likely choices."""
    names = join_names([service.name for service in replicas])
    count = counted(size_of(replicas), "replica")
    if is_guessed and not guess.is_certain:
        yield f"Cannot tell which service the clients should talk to, and chose {names} ({count})."
    else:
        yield f"Clients talk to {names} ({count})."
    others = [",".join(service.name for service in group) for group in guess.alternatives(replicas)]
    if is_guessed and (others or not guess.is_certain):
        yield f"To test other services, use --replicas {' or '.join(others[:3]) or 'SERVICE,...'}."


def warnings_about_stores(replicas: Group, stores: Group) -> Iterator[str]:
    """Yield a warning if an application has stores that the search of a recording can neither restore nor observe."""
    unsupported = []
    for store in stores:
        database = database_of(store)
        if database and database.client != "redis" and not is_sql_database(store):
            unsupported.append(f"{store.name} ({database.title})")
    if any("sqlite" in service.settings.lower() for service in replicas):
        unsupported.append("SQLite")
    advice = 'write `flows` (see "Find races between requests" in the manual).'
    if not any(is_sql_database(store) or database_of(store) is None for store in stores):
        found = join_names(unsupported) if unsupported else "none of them"
        yield f"Warning: a recording needs PostgreSQL, MySQL or MariaDB, but the project seems to use {found}. If so, {advice}"
    elif unsupported:
        yield f"Warning: a recording cannot restore or observe {join_names(unsupported)}. For the data there, {advice}"


def warnings_about(project: Project, guess: Guess, replicas: Group) -> Iterator[str]:
    """Yield a sentence for each thing that the user may have to change before the first run."""
    yield from project.problems
    for override in project.path.parent.glob("*compose.override.y*ml"):
        yield f"{override.name} is not used. To include it, merge the files with `docker compose config`."
    if unset := project.variables.unset:
        yield f"These variables have no value: {list_names(sorted(unset))}. Set them in .env before a run."
    started = project.started([service.name for service in replicas])
    for service in guess.services:
        if service.name not in started and any(replica is service or replica.uses(service) for replica in replicas):
            advice = "set COMPOSE_PROFILES in .env if the test needs it" if service.instances else "change that"
            yield f"{service.name} is {_describe(service, Role.INACTIVE)}: {advice}."
        if service.name in started and service.socket_warning:
            yield f"Warning: {service.socket_warning}"
    for service in replicas:
        if mode := service.network_mode:
            yield f"{service.name} has `network_mode: {mode}`, which a replica cannot have: remove it."
