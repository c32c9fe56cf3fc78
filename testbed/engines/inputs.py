"""Digests of a run's dataset and container image, whose names in the spec do not identify their content."""

from __future__ import annotations

import hashlib
import json
from pathlib import Path

from testbed.images.archive import saved
from testbed.images.errors import ImageFault
from testbed.record.provenance.collect import Provenance, list_content_digests, own_part
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec
from testbed.workload.datasets.registry import content, get_installed_digest


def describe_inputs(run: RunSpec) -> dict[str, str]:
    """Return the entries of `env.json` for the run's data and image. An empty digest is unknown or does not apply."""
    image = run.container.image if run.container and ENGINES[run.engine].emulated else ""
    return {
        "data": content(run.workload.data),
        "installed_data": get_installed_digest(run.workload.data),
        "image": image and _hash_image(image),
    }


def collect_user_inputs(run: RunSpec) -> Provenance:
    """Return the provenance of everything that the user supplies: code, data and image."""
    return {**own_part(run), **list_content_digests(run, describe_inputs(run))}


def _hash_image(name: str) -> str:
    """Hash an image's layer digests and environment, which do not depend on how it is stored or tagged."""
    try:
        if name.startswith("/"):
            with saved(Path(name)) as image:
                description = image.description
        else:
            from testbed.images.docker_export import asked, description_of

            with asked(name) as docker_image:
                description = description_of(name, docker_image)
    except (ImageFault, ImportError):
        return ""  # stored results stay usable without the image; a run that needs it reports the error
    return hashlib.sha256(
        json.dumps([description.layers, sorted(description.environment.items())]).encode()
    ).hexdigest()
