"""MPI_Allreduce of 1 MiB."""

from array import array

from meter import STEPS, Meter
from mpi4py import MPI

ones = array("f", [1.0]) * 2**18
total, meter = array("f", ones), Meter()
for _ in range(STEPS):
    MPI.COMM_WORLD.Allreduce(ones, total)
    meter.step()
assert total[-1] == 2
