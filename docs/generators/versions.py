"""The versions of the testbed that produced published results, as the pages name them."""

from collections.abc import Mapping, Sequence

from testbed.listing import join_names


def format_versions(versions: Sequence[str]) -> str:
    """Return a phrase such as "version 0.2.1922"."""
    noun = "versions" if len(versions) > 1 else "version"
    return f"{noun} {join_names(versions)}"


def describe_versions(versions: Mapping[str, Sequence[str]]) -> str:
    """State the versions of some summaries, given by name. The summaries are named only if their versions differ."""
    groups: dict[tuple[str, ...], list[str]] = {}
    for name, own in versions.items():
        groups.setdefault(tuple(own), []).append(f"`{name}`")
    if len(groups) == 1:
        (common,) = groups
        return f"*Measured with {format_versions(common)}.*"
    parts = [f"{join_names(own)} ({', '.join(names)})" for own, names in groups.items()]
    return f"*Measured with versions {'; '.join(parts)}.*"
