"""The `testbed-charge` command, which charges compute time from shell scripts and other languages."""

from __future__ import annotations

import argparse

from . import charge


def main() -> None:
    parser = argparse.ArgumentParser(prog="testbed-charge", description="Wait for this host's modelled compute time.")
    parser.add_argument("--seconds", type=float, help="duration of each step at slowdown 1; default: compute.step")
    parser.add_argument("--flops", type=float, help="floating-point operations in each step; requires compute.flops")
    parser.add_argument("--steps", type=int, default=1, help="number of steps; 0 for work that is not a training step")
    try:
        charge(**vars(parser.parse_args()))
    except ValueError as error:
        parser.error(str(error))


if __name__ == "__main__":
    main()
