"""Scenario that records the namespaces and files accessible to each worker."""

import os
import socket
from pathlib import Path

import numpy as np

from testbed.api import Algorithm


class InspectContainer(Algorithm):
    async def worker(self, node):
        directories = [Path("/"), Path("/tmp"), Path("/dev/shm")] if os.getpid() == 1 else []
        for directory in directories:
            (directory / f"from-{node.name}").touch()
        await node.sleep(0.5)
        for file in (file for directory in directories for file in directory.glob("from-*")):
            node.log("file", 1, str(file))
        for file in Path("/run/results").rglob("*.*"):
            node.log("record", 1, file.name.partition("-")[0])
        for kind in ("mnt", "pid", "net", "uts", "ipc"):
            node.log(kind, os.stat(f"/proc/self/ns/{kind}").st_ino)
        node.log("processes", sum(name.isdigit() for name in os.listdir("/proc")))
        node.log("hostname", 1, socket.gethostname())
        node.log("writable", sum(os.access(path, os.W_OK) for path in (__file__, np.__file__, os.__file__, "/usr")))
        node.log("sees checkout", (Path(__file__).parents[3] / "README.md").exists())
        from scipy.special import factorial  # extension modules that were not loaded before the fork

        node.log("factorial", factorial(4))
