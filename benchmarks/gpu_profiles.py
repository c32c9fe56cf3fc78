"""Compare the compute time that the GPU profiles charge with published training runs.

    python benchmarks/gpu_profiles.py

Each profile's utilisation was chosen from these same runs, so this is a fit and not a test. The published steps
include communication over NVLink or RDMA, which is mostly hidden; ours are one GPU's computation.

Sources: karpathy/nanoGPT#110; pytorch/torchtitan, `benchmarks/llama3_h100_202412_torchtitan.md` (table 1) and
the earlier `docs/performance.md` (Llama 3 on 64 A100s).
"""

import subprocess
import sys
import tempfile
from functools import cache
from pathlib import Path

MODELS = Path(__file__).resolve().with_name("gpu_models.py")
NETWORK = "network: {preset: star, workers: 1, links: {bandwidth: 1 Gbit/s, rtt: 1 ms}}\n"
TOLERANCE = 0.25
RUNS = (
    ("nanoGPT 124M, compiled", "a100", "gpt2 12 5", 0.562),
    ("torchtitan Llama 3.1 8B, compiled", "h100", "llama 2 8", 2 * 8192 / 6667),
    ("torchtitan Llama 3.1 8B, eager", "h100", "llama 2 8", 2 * 8192 / 5762),
    ("torchtitan Llama 3 8B, eager", "a100", "llama 1 64", 8192 / 2973),
)
"""The name, the profile, the arguments of `gpu_models.py`, and the published seconds per step."""


@cache
def measure(device: str, arguments: str) -> float:
    """Return the seconds per step of a model on a profile."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "host.yaml").write_text(NETWORK)
        Path(folder, MODELS.name).write_text(MODELS.read_text())
        command = [sys.executable, "-m", "testbed", "exec", "host.yaml", "--timing-only", "--device", device, "--"]
        command += [sys.executable, MODELS.name, *arguments.split()]
        result = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=600, check=False)
    if result.returncode:
        raise SystemExit(result.stderr)
    return float(result.stdout)


def main() -> None:
    print("| Run | Profile | Published step | Charged | Error |\n" + "| --- " * 5 + "|")
    errors = []
    for name, device, arguments, published in RUNS:
        seconds = measure(device, arguments)
        error = seconds / published - 1
        print(f"| {name} | `{device}` | {published:.3f} s | {seconds:.3f} s | {error:+.0%} |", flush=True)
        errors.append(abs(error))
    if max(errors) > TOLERANCE:
        raise SystemExit(f"a run is off by more than {TOLERANCE:.0%}")


if __name__ == "__main__":
    main()
