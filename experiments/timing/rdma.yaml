# Two nearby data centres with a lossless transport. This is a stand-in for RDMA, without DCQCN or PFC.
#
# A transfer gets the lesser of its fair share and the data in flight per round trip. Fibre adds 1 ms of RTT per 100 km.
network:
  sites: {east: {hosts: [w1]}, west: {hosts: [w2]}}
  links: [{between: [east, west], bandwidth: 400 Gbit/s, rtt: 1 ms}]
  tcp: {buffer: 64 MB}  # half of it, 32 MB, is in flight
sim: {slow_start: false}
workload: {parameters: 70B, precision: bf16}
compute: {step: 10 s, devices: 256}
algorithms: [allreduce]
total_steps: 100k
matrix:
  distance:
    10 km: {"network.links[0].rtt": 0.1 ms}
    100 km: {"network.links[0].rtt": 1 ms}
    1000 km: {"network.links[0].rtt": 10 ms}
  "network.links[0].bandwidth": [100 Gbit/s, 400 Gbit/s]
