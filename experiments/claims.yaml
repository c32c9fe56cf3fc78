# Claims of the NBSync and NetMax papers, follow-up questions, and the experiments that test them.
# `testbed claims` evaluates existing results; `make claims` runs the experiments first.

summary: |
  **These experiments confirm neither paper's claim.** NBSync reaches the published speedups only against baselines whose
  local steps were not tuned. Its speedup over FedAsync drops from 1.69x to 1.17x when FedAsync takes 60 local steps
  instead of 10 ([details](../docs/claims.md#limitations)).

  **Neither main task requires communication.** The no-communication baseline `local`, evaluated on the averaged model,
  reaches the target of the NBSync experiment in 54 s, compared with 91.8 s for NBSync
  (`testbed run experiments/paper/nbsync-tuned.yaml`). In the NetMax experiment, the baseline takes 30 s, compared with
  70 s for NetMax and 40 s for the winner, AD-PSGD (`testbed run experiments/paper/netmax-control.yaml`). This baseline
  was not included in the long runs.

  NetMax does not reach the published speedups. Per epoch, it is 1.2 to 2.8 times faster than Prague, Allreduce-SGD and
  an AD-PSGD variant in which all workers block, because a slow link delays a single pull rather than a whole group. The
  speedup in time to target is smaller because NetMax needs more epochs: 1.1 to 1.2x in a one-minute run and 1.3 to 2.2x
  in long runs. AD-PSGD with non-blocking passive workers is faster than NetMax throughout. With the step-aware policy
  objective proposed by this project, NetMax comes close to the published speedups.

claims:
  - claim: "NBSync is 1.43 to 2.79 times faster than FedAvg, FedAsync, ESync and SSGD over a WAN with heterogeneous workers"
    source: "Zhou et al., IEEE Transactions on Services Computing 2023, 10.1109/TSC.2023.3304312"
    experiment: paper/nbsync.yaml
    where: {rate: 155 Mbit/s, slowdown: up to 5x}
    algorithm: nbsync
    faster_than: {ssgd: [1.43, 2.79], fedavg: [1.43, 2.79], fedasync: [1.43, 2.79], esync: [1.43, 2.79]}
    explanation: |
      The gain comes from overlap: only NBSync computes while a model is in flight. An upload and download take 4.7 s,
      compared with 1 s per step on the slowest worker. The gain is similar with homogeneous workers (FedAvg 90 s,
      NBSync 53 s) and smaller with highly heterogeneous workers (ESync 139 s, NBSync 110 s). It disappears at 500
      Mbit/s, where the exchange takes 1.4 s: FedAvg matches NBSync with homogeneous workers, and ESync matches it with
      highly heterogeneous workers. At 50 Mbit/s, the baselines rarely reach the target. The speedup over SSGD exceeds
      the claim because SSGD communicates at every step. FedAvg and FedAsync take ten local steps per round throughout;
      using 30 steps makes FedAvg 10% faster (see below). When FedAsync uses 60 steps, the speedup falls below the
      claimed range, so "reproduced" applies to untuned baselines only.

  - claim: "NetMax is 3.7, 3.4 and 1.9 times faster than Prague, Allreduce-SGD and AD-PSGD when one link is slow at a time"
    source: "Zhou et al., ICDE 2021, arXiv 2009.05766"
    experiment: paper/netmax.yaml
    where: {network: "8 with a slow link"}
    algorithm: netmax
    faster_than: {prague: [3.7, 3.7], allreduce: [3.4, 3.4], adpsgd: [1.9, 1.9]}
    explanation: |
      NetMax's workers rarely block, so their throughput is higher. However, they need 2.1 times as many samples as
      Prague and 1.7 times as many as Allreduce-SGD to reach the target: a pulled model does not contain the pulling
      worker's gradient, whose weight is halved in the worst case. The paper's runs take hours, whereas these runs take
      a minute or two and the slow link moves only once. NetMax's lead is larger in runs four times as long (see below).

      AD-PSGD wins because the passive half of its workers never blocks. In public implementations, passive workers do
      block. The blocking variant matches NetMax here, and NetMax is 1.4 times faster in longer runs, so a comparison
      must state which variant it uses. NetMax has no published code, so its policy generator is a reconstruction.

  - claim: "NetMax achieves these speedups in long runs, as in its paper"
    source: "Zhou et al., ICDE 2021, arXiv 2009.05766 (the abstract does not specify whether speedups are per epoch)"
    experiment: paper/netmax-epochs.yaml
    where: {network: mesh with a slow link}
    algorithm: netmax
    faster_than:
      {prague: [3.7, 3.7], prague-random: [3.7, 3.7], allreduce: [3.4, 3.4], adpsgd: [1.9, 1.9], adpsgd_pull: [1.9, 1.9]}
    explanation: |
      A slow link delays one pull in NetMax, but a whole group in Prague and the whole ring in Allreduce-SGD, whose
      epochs therefore take 1.9 and 2.6 times as long. The speedup in time to target is smaller because NetMax needs
      ten epochs, Prague seven and Allreduce-SGD eight: pulling preserves less of a worker's recent progress than
      averaging does.

      NetMax never overtakes AD-PSGD with non-blocking passive workers. The variant with blocking pulls
      (`adpsgd_pull`) is slower than NetMax because it uses slow links as often as fast ones. With random groups,
      which the paper may have used, Prague is eleven times slower per epoch.

      In the same number of epochs, a single worker reaches 91.0% and eight NetMax workers 89.4%, so the target is 88.5%.

      The paper's policy does not favour fast links, because it minimises the time to consensus rather than the
      training time. On three servers with shared ports, this makes NetMax slower than Prague and no faster than
      Allreduce-SGD (see below).

  - claim: "NetMax achieves these speedups with the step-aware policy objective proposed by this project"
    source: "This extension is not in the paper; the published speedups serve as a reference"
    experiment: paper/netmax-epochs.yaml
    where: {network: mesh with a slow link}
    algorithm: netmax-steps
    faster_than:
      {prague: [3.7, 3.7], prague-random: [3.7, 3.7], allreduce: [3.4, 3.4], adpsgd: [1.9, 1.9], adpsgd_pull: [1.9, 1.9]}
    explanation: |
      The speedups roughly match the paper, except against Prague. With `steps: 100`, the policy pulls over slow links
      less often and prunes the slowest links. An epoch takes just over half as long as with the paper's objective, and
      the number of epochs to target is unchanged. AD-PSGD with non-blocking passive workers is still faster.

  - claim: "NetMax achieves these speedups over thirty epochs on the sim engine"
    source: "Zhou et al., ICDE 2021, arXiv 2009.05766"
    experiment: paper/netmax-lengths.yaml
    where: {length: 30 epochs}
    algorithm: netmax
    faster_than: {prague: [3.7, 3.7], allreduce: [3.4, 3.4], adpsgd: [1.9, 1.9], adpsgd_pull: [1.9, 1.9]}
    explanation: |
      In longer runs NetMax beats the three blocking algorithms. Its epochs are shorter, but it needs 14 of them,
      compared with 10 for Prague and 11 for Allreduce-SGD. A twenty-epoch schedule is too short for NetMax to reach the
      target (see below).

studies:
  - question: "Why is Prague faster than Allreduce-SGD here, and slower in NetMax's paper?"
    experiment: paper/netmax-epochs.yaml
    answer: |
      The cause is group formation. The optimised group generator (`prague`) groups idle workers and, on three servers,
      uses one representative per server. Its inter-server traffic is 0.4 times that of the Allreduce-SGD ring. With
      random groups (`prague-random`) the ratio is 1.5, workers spend 40% of their time blocked on conflicting groups,
      and an epoch takes 2.3 times as long as with Allreduce-SGD, or 4.1 times on the mesh. This matches the paper's
      ranking, so the paper may have used random groups.

      On three servers, only `prague-random` is clearly slower than NetMax with the paper's objective. With the
      step-aware objective (`netmax-steps`), NetMax matches Prague per epoch and is 1.9 times faster than Allreduce-SGD.
  - question: "Does NetMax benefit from a larger model?"
    experiment: paper/netmax-vgg.yaml
    answer: |
      Not relative to Prague. VGG-19 is 575 MB and takes 4.6 s to transfer, while a step takes 0.1 s. Prague's generator
      then rarely finds two idle workers and skips the exchange in three out of four steps. Its epochs take less than
      half as long as NetMax's, although its replicas drift apart. Relative to NetMax, an epoch takes 1.8 times as long
      with Allreduce-SGD and 1.3 times as long with `adpsgd_pull`. Most algorithms do not reach the target in three
      epochs.
  - question: "Which component makes NetMax fast, and what slows down AD-PSGD?"
    experiment: paper/netmax-parts.yaml
    answer: |
      The speedup comes from the network monitor. Without it, NetMax takes three times as long and misses the target in
      one of five seeds, because workers keep pulling over the slow link and stall for half a minute each time. Most of
      the gain remains with uniform peer selection, because the policy also sets the mixing weight of a pulled model.
      Pruning slow links (`netmax-pruned`, an extension by this project) does not help here.

      AD-PSGD is 1.6 times slower if passive workers block on exchanges (`adpsgd-paced`), and 1.3 times faster if
      active workers do not block either (`adpsgd-free`).
  - question: "Does NetMax's lead grow in longer training?"
    experiment: paper/netmax-long.yaml
    answer: |
      Yes. With a target of 83%, the slow link moves at least three times instead of once. NetMax is then 1.4 times
      faster than Prague (range 1.3 to 1.9), 1.5 times faster than Allreduce-SGD (1.3 to 2.5) and 1.4 times faster than
      AD-PSGD with blocking passive workers (1.2 to 1.7). At 80%, the speedups were 1.1, 1.2 and 0.9. The speedups
      remain below the published values: each pair of workers has a dedicated link, and the Allreduce-SGD ring uses 8 of
      these 28 links, so the slow link affects it only two sevenths of the time. AD-PSGD with non-blocking passive
      workers is 1.4 times faster than NetMax.
  - question: "How long must training be for NetMax to overtake the baselines?"
    experiment: paper/netmax-lengths.yaml
    answer: |
      Thirty epochs are enough, but twenty are not. With thirty epochs, NetMax comes within one percentage point of
      single-worker accuracy after 305 s, ahead of Prague (425 s), `adpsgd_pull` (470 s) and Allreduce-SGD (660 s).
      With ten or twenty epochs, only Prague and Allreduce-SGD reach the target, because all workers benefit from each
      step. With two or five epochs, no algorithm does. The step-aware objective (`netmax-steps`) takes 195 s, which is
      2.2, 2.4 and 3.4 times faster than these three baselines. AD-PSGD with non-blocking passive workers also needs
      thirty epochs, and leads with 155 s. The time per epoch does not depend on the length of training.
  - question: "Does NBSync benefit from bounded local steps or from local momentum?"
    experiment: paper/nbsync-parts.yaml
    answer: |
      No. With at most ten local steps per round, workers block again and NBSync takes 1.9 times as long. Normalising
      updates by the number of local steps (`nbsync-normalised`) does not help either. With momentum, the buffer is
      stale once the global model replaces the local one, and NBSync misses the target even if the buffer is reset at
      that point (`nbsync-reset`). FedAvg does benefit from momentum, and from 30 local steps instead of 10. NBSync
      without momentum is the fastest overall.
  - question: "Do congestion control and queue size change the ranking?"
    experiment: paper/transport.yaml
    answer: |
      No. In all four settings the order is NBSync, FedAsync, ESync, FedAvg and SSGD, although the gap between the
      first two is within seed variation except for CUBIC with long queues. Absolute times do change. BBR saturates a
      100 ms link sooner after each idle period, which makes FedAsync and ESync up to 1.4 times faster and lets SSGD
      reach the target. Increasing the queue from a quarter to four times the bandwidth-delay product helps NBSync under
      CUBIC (34 s instead of 42 s) and has little effect on the others.
