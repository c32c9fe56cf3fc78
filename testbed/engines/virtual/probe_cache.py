"""Cache of goodput measurements, for networks on which they cost more than booting a guest.

The measurements are made in a separate guest with a fixed seed. A run's own guest is thus in the same state, and
records the same values, whether or not they were cached.
"""

import hashlib
import json
from contextlib import suppress
from pathlib import Path
from typing import Any

from testbed.engines.mininet.probe import GoodputResult, estimate_transfer_size, select_bottleneck_pairs
from testbed.network.plan import Plan
from testbed.network.planner import plan_probed_network
from testbed.paths import PACKAGE, get_cache_dir
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import deserialise, serialise
from testbed.system.atomic_write import write_atomically

MIN_CACHED_BYTES = 400_000_000
"""Total size of the transfers from which they are made in a separate guest."""
RESULT_FILE = "goodputs.json"


class CachedProbe:
    """The goodput measurements that a run requires."""

    def __init__(self, run: RunSpec, plan: Plan, kernel: Path) -> None:
        self._plan, self._kernel = plan_probed_network(plan), kernel
        self._paths = select_bottleneck_pairs(plan, run.fidelity.flows, run.seed)

    @property
    def is_worthwhile(self) -> bool:
        """Whether the transfers are large enough for a separate guest."""
        return sum(map(estimate_transfer_size, self._paths)) >= MIN_CACHED_BYTES

    @property
    def config(self) -> dict[str, Any]:
        """Launch config of the guest, without the results directory."""
        return {"plan": serialise(self._plan), "pairs": [[path.source, path.target] for path in self._paths]}

    def load(self) -> Any:
        """Return the serialised measurements, or None if they are missing or damaged."""
        try:
            goodputs = json.loads(self._get_path().read_text())
            pairs = [(flow.source, flow.target) for flow in deserialise(tuple[GoodputResult, ...], goodputs)]
        except OSError, ValueError, TypeError, KeyError, AttributeError:
            return None
        return goodputs if pairs == [(path.source, path.target) for path in self._paths] else None

    def store(self, goodputs: Any) -> None:
        """Store serialised measurements, unless the cache is read-only."""
        with suppress(OSError):
            write_atomically(self._get_path(), json.dumps(goodputs))

    def _get_path(self) -> Path:
        """Return the cache file, which depends on the network, the kernel and the code that measures them."""
        digest = hashlib.sha256(json.dumps(self.config).encode())
        for file in (self._kernel, *sorted((PACKAGE / "engines" / "mininet").rglob("*.py"))):
            digest.update(file.read_bytes())
        return get_cache_dir() / "probes" / f"{digest.hexdigest()[:32]}.json"
