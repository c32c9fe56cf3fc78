"""NetMax, which amplifies any shift of time, with code that only observes it."""

import asyncio
import datetime
import logging
import os
import threading
import time
import uuid

from algorithms import netmax


class Observed(netmax.NetMax):
    async def worker(self, node):
        self.name = node.name
        self.num_steps = 0
        self.lock = threading.Lock()
        self.log = logging.getLogger(node.name)
        self.log.setLevel(logging.INFO)
        for handler in (logging.StreamHandler(), logging.FileHandler(f"{node.name}.txt")):
            handler.setFormatter(logging.Formatter("%(asctime)s %(message)s"))
            self.log.addHandler(handler)
        async with asyncio.Lock():
            await super().worker(node)

    def choose_peer(self, node, *arguments):
        self.num_steps += 1
        for read in (time.time, time.monotonic, time.perf_counter, time.process_time, datetime.datetime.now):
            first = read()
            assert read() > first, read
        with self.lock:
            print("printed", time.ctime(), flush=True)
        self.log.info("logged %s", uuid.uuid4())
        for _ in range(50):  # enough for the journal to write its rows during the run
            node.log("observed", self.num_steps)
        with open(f"{self.name}.csv", "a") as file:
            print(os.path.exists("missing"), file=file)
        if self.num_steps == 3:
            import wave  # a late import searches for files

            print(wave.__name__, max(time.time() for _ in range(2000)))
            threading.Thread(target=print, args=["from a thread"]).start()
        return super().choose_peer(node, *arguments)
