# An example of a claim about final model quality: low-communication training of a small language model.
#
#   testbed claims experiments/claims-language.yaml     uses the bundled runs, which an earlier version made

endings:
  - claim: "Synchronising every 50 steps matches data-parallel training; every 250 or 500 steps is slightly worse"
    source: "torch_diloco/results in github.com/soorya38/distributed-low-communication-training-of-language-models"
    experiment: paper/language-curves.yaml
    final: {allreduce: 4.62, diloco-50: 4.64, diloco-250: 4.92, diloco-500: 5.31}
