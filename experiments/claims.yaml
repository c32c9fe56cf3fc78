# What two papers say about themselves, what their readers may ask besides, and which of our experiments speak to it.
# `testbed claims` holds them against each other; `make claims` runs the experiments first.

summary: |
  **These experiments confirm neither paper's claim.** NBSync reaches its paper's factors only against baselines whose
  local steps were not tuned. Its 1.69x over FedAsync is 1.17x when FedAsync takes 60 local steps instead of 10
  ([details](../docs/claims.md#limits)).

  **Neither headline task needs communication.** The control `local`, which sends nothing and is scored on the workers'
  average model, reaches NBSync's target in 54 s, against 91.8 s for NBSync
  (`testbed run experiments/paper/nbsync-tuned.yaml`). It reaches NetMax's in 30 s, against 70 s for NetMax and 40 s for
  the winner, AD-PSGD (`testbed run experiments/paper/netmax-control.yaml`). The long training runs have no control.

  NetMax does not reach its paper's factors: its epochs are 1.2 to 2.8 times
  shorter than those of Prague, Allreduce-SGD and an AD-PSGD whose workers all wait, since a slow link holds up a
  single pull and not a whole group. To the target less of that is left, because NetMax needs more epochs: it is 1.1
  to 1.2 times faster in a minute of training, and 1.3 to 2.2 times in long training. An AD-PSGD whose passive workers
  never wait is faster than NetMax throughout. If the plans of NetMax also count training steps, as this project
  proposes, it comes close to its paper's factors.

claims:
  - claim: "NBSync is 1.43 to 2.79 times faster than FedAvg, FedAsync, ESync and SSGD over a WAN between unequal workers"
    source: "Zhou et al., IEEE Transactions on Services Computing 2023, 10.1109/TSC.2023.3304312"
    experiment: paper/nbsync.yaml
    where: {rate: 155 Mbit/s, slowdown: up to 5x}
    algorithm: nbsync
    faster_than: {ssgd: [1.43, 2.79], fedavg: [1.43, 2.79], fedasync: [1.43, 2.79], esync: [1.43, 2.79]}
    why: |
      Nobody else computes while a model travels, which takes 4.7 s there and back, where the slowest worker takes 1 s
      a step. That is where the gain comes from. It is as large where workers are equal (FedAvg takes 90 s, NBSync 53
      s) and shrinks where they are very unequal (ESync 139 s, NBSync 110 s). At 500 Mbit/s, where a round trip takes
      1.4 s, it ends: there FedAvg is as fast with equal workers, and ESync with very unequal ones. At 50 Mbit/s
      hardly anybody else arrives at all. Against SSGD the factor is larger than the claim, as SSGD pays that way for
      every single step. FedAvg and FedAsync take ten local steps a round throughout; 30 make FedAvg a tenth faster
      (below). With 60, FedAsync cuts the speed-up to less than the claim, so "reproduced" holds for untuned
      baselines only.

  - claim: "NetMax is 3.7, 3.4 and 1.9 times faster than Prague, Allreduce-SGD and AD-PSGD where one link is slow at a time"
    source: "Zhou et al., ICDE 2021, arXiv 2009.05766"
    experiment: paper/netmax.yaml
    where: {network: "8 with a slow link"}
    algorithm: netmax
    faster_than: {prague: [3.7, 3.7], allreduce: [3.4, 3.4], adpsgd: [1.9, 1.9]}
    why: |
      NetMax's workers do compute more, as they seldom wait. But to get to the target they need 2.1 times as many
      samples as Prague's and 1.7 times as many as Allreduce-SGD's: a pulled model does not hold the puller's
      gradient, which counts by half at worst. The paper's runs take hours and these a minute or two, in which the
      slow link moves once. In runs four times as long NetMax's lead is larger (below).

      AD-PSGD is ahead because half of its workers, the passive ones, never wait. Public implementations let them
      wait, too. Such an AD-PSGD is as fast as NetMax here, and in longer training NetMax is 1.4 times faster. So who
      compares the two has to say which AD-PSGD is meant. And NetMax's authors have published no code, so its planner
      here is a reconstruction.

  - claim: "The same in long training, as in NetMax's paper"
    source: "Zhou et al., ICDE 2021, arXiv 2009.05766, whose abstract does not say whether it means the time per epoch"
    experiment: paper/netmax-epochs.yaml
    where: {network: mesh with a slow link}
    algorithm: netmax
    faster_than:
      {prague: [3.7, 3.7], prague-random: [3.7, 3.7], allreduce: [3.4, 3.4], adpsgd: [1.9, 1.9], adpsgd_pull: [1.9, 1.9]}
    why: |
      A slow link holds up one pull of NetMax's, but a whole group of Prague's and the whole ring of Allreduce-SGD. So
      their epochs take 1.9 and 2.6 times as long. To the target less of that is left, as NetMax needs ten epochs,
      Prague seven and Allreduce-SGD eight: a pulled model holds less of what its worker has just learnt than an
      average does.

      It never overtakes the AD-PSGD whose passive workers do not wait. The one whose workers all pull and wait
      (`adpsgd_pull`) is slower than NetMax, since it pulls over slow links as often as over others. With groups that
      are formed at random, as the paper's may have been, Prague is eleven times slower per epoch.

      One worker alone reaches 91.0 % in as many epochs, and eight of NetMax's 89.4 %, so the target is 88.5 %.

      The paper's plan does not prefer fast links: its cost is the time until models agree, not until they have
      learnt. On three servers, whose workers share ports, that makes NetMax slower than Prague, and no faster than
      Allreduce-SGD (below).

  - claim: "The same of NetMax with plans that count training steps, which is this project's own idea"
    source: "Not from the paper, but held against its factors"
    experiment: paper/netmax-epochs.yaml
    where: {network: mesh with a slow link}
    algorithm: netmax-steps
    faster_than:
      {prague: [3.7, 3.7], prague-random: [3.7, 3.7], allreduce: [3.4, 3.4], adpsgd: [1.9, 1.9], adpsgd_pull: [1.9, 1.9]}
    why: |
      This is about what the paper claims, but for Prague. A plan with `steps: 100` spends fewer pulls on slow links,
      and leaves the slowest out. An epoch takes little more than half as long as with the paper's cost, while the
      target needs as many epochs. Even so the AD-PSGD whose passive workers do not wait stays ahead.

  - claim: "The same in thirty epochs, on the sim engine"
    source: "Zhou et al., ICDE 2021, arXiv 2009.05766"
    experiment: paper/netmax-lengths.yaml
    where: {length: 30 epochs}
    algorithm: netmax
    faster_than: {prague: [3.7, 3.7], allreduce: [3.4, 3.4], adpsgd: [1.9, 1.9], adpsgd_pull: [1.9, 1.9]}
    why: |
      In longer training NetMax is ahead of the three that wait. Its epochs are shorter than theirs, but it needs 14
      of them, where Prague and Allreduce-SGD need 10 and 11. Twenty epochs are too few for it (below).

studies:
  - question: "Why is Prague faster than Allreduce-SGD here, and slower in NetMax's paper?"
    experiment: paper/netmax-epochs.yaml
    answer: |
      Because of how Prague forms its groups. Its better generator (`prague`) joins workers that are idle, and on
      three servers lets one worker of each speak for the rest. Between servers it then sends 0.4 times as much as the
      ring of Allreduce-SGD. With groups at random (`prague-random`) it is 1.5 times as much, workers wait 40 % of
      their time for groups that wait for others, and an epoch takes 2.3 times as long as with Allreduce-SGD, or 4.1
      times in the mesh. That is the paper's order, so its Prague may have been like this.

      On three servers only `prague-random` is clearly slower than NetMax with the paper's cost. With plans that count
      training steps (`netmax-steps`) it is as fast as Prague per epoch, and 1.9 times faster than Allreduce-SGD.
  - question: "Does NetMax gain from a heavier model?"
    experiment: paper/netmax-vgg.yaml
    answer: |
      Not against Prague. VGG-19 weighs 575 MB, which a link carries in 4.6 s, while a step takes 0.1 s. Prague's
      generator then seldom finds two idle workers, and lets three steps of four pass without an exchange. So its
      epochs take less than half as long as NetMax's, though its models drift apart. An epoch of Allreduce-SGD takes
      1.8 times as long as one of NetMax, and one of the AD-PSGD that pulls and waits 1.3 times. Three epochs are too
      few for most to arrive.
  - question: "What of NetMax makes it fast, and what holds AD-PSGD up?"
    experiment: paper/netmax-parts.yaml
    answer: |
      The monitor: without it NetMax takes three times as long, and in one seed of five it does not arrive, as workers
      go on pulling over the slow link and stand still for half a minute each time. Most of that gain is there with
      uniform peers, too, because the plan also says how far to follow a pulled model. Leaving slow links out
      (`netmax-pruned`, this project's own idea) does not help here.

      AD-PSGD is 1.6 times slower once passive workers wait for exchanges (`adpsgd-paced`), and 1.3 times faster where
      active ones do not wait either (`adpsgd-free`).
  - question: "Does NetMax's lead grow in longer training?"
    experiment: paper/netmax-long.yaml
    answer: |
      Yes. Until 83 % the slow link moves three times or more instead of once, and NetMax is 1.4 times faster than
      Prague (range 1.3 to 1.9), 1.5 times faster than Allreduce-SGD (1.3 to 2.5) and 1.4 times faster than an
      AD-PSGD whose passive workers wait for exchanges (1.2 to 1.7). Until 80 % it was 1.1, 1.2 and 0.9 times. It does
      not grow to the paper's factors: here each pair of workers has a link of its own, and the ring of Allreduce-SGD
      uses 8 of these 28, so a slow one can hold it up for two sevenths of the time and not for longer. AD-PSGD whose
      passive workers never wait is 1.4 times faster than NetMax.
  - question: "How long must training be before NetMax overtakes whom?"
    experiment: paper/netmax-lengths.yaml
    answer: |
      Thirty epochs are enough, and twenty are not. In thirty, NetMax comes within a point of what one worker reaches
      after 305 s, before Prague (425 s), the AD-PSGD whose workers all pull and wait (470 s) and Allreduce-SGD (660
      s). In ten and twenty only Prague and Allreduce-SGD come so far, since all workers learn from each of their
      steps. In two and five nobody does. With plans that count training steps (`netmax-steps`) it takes 195 s, which
      is 2.2, 2.4 and 3.4 times faster than these three. The AD-PSGD whose passive workers never wait needs thirty
      epochs as well, and is ahead with 155 s. An epoch takes equally long in short and in long training.
  - question: "What does NBSync gain from a bound on local steps, and from its workers' momentum?"
    experiment: paper/nbsync-parts.yaml
    answer: |
      A bound costs time here: with ten local steps a round NBSync takes 1.9 times as long, as workers wait again.
      Counting changes per local step (`nbsync-normalised`) does not pay either. Nor does momentum: what a worker has
      gathered carries on in the direction of a model that is gone, and NBSync does not arrive, not even if that is
      reset whenever a global model arrives (`nbsync-reset`). FedAvg does gain from momentum, and from 30 local steps
      instead of 10. Fastest of all is NBSync without momentum.
  - question: "Do congestion control and the length of queues change the order?"
    experiment: paper/transport.yaml
    answer: |
      No. NBSync comes first all four times, then FedAsync, ESync, FedAvg and SSGD, though NBSync and FedAsync are
      within what seeds differ by, but for CUBIC with long queues. The times do change: BBR fills a 100 ms link again
      sooner after every pause, which makes FedAsync and ESync up to 1.4 times faster and lets SSGD arrive at all. A
      queue of four times the bandwidth-delay product instead of a quarter helps NBSync under CUBIC (34 s instead of
      42 s), and changes little for the others.
