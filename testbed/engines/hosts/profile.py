"""What a host reports about its copy of the experiment, so that rank 0 can compare it with its own."""

import hashlib
import os
import shutil
import socket
import tempfile
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.compute.determinism import NATIVE, get_instruction_set
from testbed.compute.device import list_gpus
from testbed.engines.hosts.launch import Launch, list_hosts, list_ports
from testbed.engines.hosts.tls import load_credentials
from testbed.node.algorithm_loader import find_algorithm
from testbed.node.placement import place_nodes
from testbed.paths import ALGORITHMS
from testbed.record.provenance.collect import hash_user_files
from testbed.record.provenance.environment import collect_environment
from testbed.spec.run import AlgorithmConfig, RunSpec
from testbed.spec.user_files import list_references
from testbed.usercode.confinement.execution import confine_user_code
from testbed.workload.backends.base import list_slow_imports
from testbed.workload.datasets.registry import get_dataset_digest, get_dataset_info, get_installed_digest

if TYPE_CHECKING:
    from testbed.spec.loader.sweep import Sweep

SOFTWARE, SETTINGS, CODE, DATA = "software", "settings", "code", "data"
CERTIFICATES = "certificates"


@dataclass(frozen=True)
class Profile:
    """The description of a host."""

    hostname: str
    problem: str = ""
    """The error that prevents this host from running the experiment. The other fields are then empty."""
    digests: dict[str, dict[str, str]] = field(default_factory=dict)
    """Versions and digests that must equal those of rank 0, by category and name."""
    references: tuple[str, ...] = ()
    """The host's paths of the user's code and data, in an order that is the same on every host."""
    ports: tuple[int, ...] = ()
    """The ports on which its nodes listen."""
    congestion: tuple[str, ...] = ()
    """The congestion control algorithms that its kernel must offer."""
    device: str = "cpu"
    slow_imports: tuple[str, ...] = ()
    gpus: tuple[str, ...] = ()
    cpu: str = ""
    """Its instruction set, which affects rounding."""
    disk: int = 0
    """Device number of its temporary directory."""
    free_bytes: int = 0
    """Free space in that directory."""


def describe_host(sweep: Sweep, launch: Launch) -> Profile:
    """Describe this host, given the experiment as it has read it."""
    runs = list({(run.experiment, run.algorithm.label): run for run in sweep.runs}.values())
    references = []
    for run in runs:
        references += [*list_references(run).values(), run.workload.checkpoint]
    host = list_hosts(runs[0].network)[launch.rank]
    credentials = load_credentials(launch)
    return Profile(
        socket.gethostname(),
        digests={
            SOFTWARE: _list_software(),
            SETTINGS: _hash_settings(sweep),
            CODE: {name: digest for run in runs for name, digest in hash_user_files(run).items()},
            DATA: _hash_data(runs),
            CERTIFICATES: credentials.list_fingerprints() if credentials else {},
        },
        references=tuple(references),
        ports=tuple(list_ports(launch.rank, launch.world_size, _count_nodes(runs, host))),
        congestion=tuple(sorted({run.tcp.congestion for run in runs})),
        device=runs[0].torch.device,
        slow_imports=tuple(list_slow_imports(runs)),
        gpus=tuple(list_gpus(runs[0].torch.device)),
        cpu=get_instruction_set(NATIVE),
        disk=os.stat(tempfile.gettempdir()).st_dev,
        free_bytes=shutil.disk_usage(tempfile.gettempdir()).free,
    )


@confine_user_code
def _count_nodes(runs: Sequence[RunSpec], host: str) -> int:
    """Return the largest number of nodes on a host in any run, and at least one."""
    counts = [Counter(node.host for node in place_nodes(run, find_algorithm(run.algorithm))) for run in runs]
    return max(1, *(count[host] for count in counts))


def _list_software() -> dict[str, str]:
    environment = collect_environment(None, AlgorithmConfig("", ""))
    source = hashlib.sha256(environment["package_digest"].encode())
    for file in sorted(ALGORITHMS.glob("*.py")):
        source.update(file.read_bytes())
    software = {"testbed": source.hexdigest()}
    for package in ("numpy", "torch"):  # a host without a GPU may have another build of the same version
        software[package] = str(environment["packages"][package]).partition("+")[0]
    return software


def _hash_settings(sweep: Sweep) -> dict[str, str]:
    """Return a digest of each section of the file, and of the options. Each host may set its own device."""
    sections = dict(sweep.source.sections) if sweep.source else {}
    network = sweep.runs[0].network  # it may come from another file
    layout = (network.sites, network.links, network.workers, network.server, network.roles)
    sections["network"] = hashlib.sha256(repr(layout).encode()).hexdigest()
    words = sweep.arguments[1:]
    options = [pair for pair in zip(words[::2], words[1::2], strict=True) if not pair[1].startswith("torch.device=")]
    sections["the command's options"] = hashlib.sha256(repr(options).encode()).hexdigest()
    return sections


def _hash_data(runs: Sequence[RunSpec]) -> dict[str, str]:
    """Return a digest of each dataset. Its key omits the directory, which may differ between hosts."""
    digests: dict[str, str] = {}
    for data in dict.fromkeys(run.workload.data for run in runs):
        parts = [get_dataset_digest(data), get_installed_digest(data), get_dataset_info(data).objects_digest]
        name = Path(data).name
        digests[name] = digests.get(name, "") + repr(parts)
    return digests
