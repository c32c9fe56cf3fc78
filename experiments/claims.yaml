# Claims of the NBSync and NetMax papers, and the grids that test them under the protocol in docs/methodology.md.
# `make claims` runs the experiments and updates docs/claims.md; `testbed claims` evaluates existing results.

claims:
  - claim: "NBSync is 1.43 to 2.79 times faster than FedAvg, FedAsync, ESync and SSGD over a WAN with heterogeneous workers"
    source: "Zhou et al., IEEE Transactions on Services Computing 2023, 10.1109/TSC.2023.3304312"
    experiment: protocol/nbsync-grid.yaml
    algorithm: nbsync
    faster_than:
      ssgd: [1.43, 2.79]
      fedavg: [1.43, 2.79]
      fedasync: [1.43, 2.79]
      esync: [1.43, 2.79]
      fedavg-published: [1.43, 2.79]
      fedasync-published: [1.43, 2.79]

  - claim: "NBSync is 1.43 to 2.79 times faster than FedAvg, FedAsync, ESync and SSGD under the ESync preprint's protocol"
    source: "Zhou et al., IEEE Transactions on Services Computing 2023, 10.1109/TSC.2023.3304312"
    experiment: protocol/nbsync-authors.yaml
    algorithm: nbsync
    faster_than: {ssgd: [1.43, 2.79], fedavg: [1.43, 2.79], fedasync: [1.43, 2.79], esync: [1.43, 2.79]}

  - claim: "NetMax is 3.7, 3.4 and 1.9 times faster than Prague, Allreduce-SGD and AD-PSGD on heterogeneous networks"
    source: "Zhou et al., ICDE 2021, arXiv 2009.05766"
    experiment: protocol/netmax-networks.yaml
    algorithm: netmax
    faster_than:
      prague: [3.7, 3.7]
      allreduce: [3.4, 3.4]
      adpsgd: [1.9, 1.9]
      adpsgd-blocking: [1.9, 1.9]

  - claim: "NetMax is 3.7, 3.4 and 1.9 times faster than Prague, Allreduce-SGD and AD-PSGD when sites hold different classes"
    source: "Zhou et al., ICDE 2021, arXiv 2009.05766"
    experiment: protocol/netmax-classes.yaml
    algorithm: netmax
    faster_than: {prague: [3.7, 3.7], allreduce: [3.4, 3.4], adpsgd: [1.9, 1.9]}
