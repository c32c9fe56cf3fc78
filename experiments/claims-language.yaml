# Reproduction of published results on low-communication training of a small language model.
#
#   testbed claims experiments/claims-language.yaml     uses the bundled results

endings:
  - claim: "Synchronising every 50 steps matches data-parallel training; every 250 or 500 steps is slightly worse"
    source: "torch_diloco/results in github.com/soorya38/distributed-low-communication-training-of-language-models"
    experiment: paper/language-curves.yaml
    final: {allreduce: 4.62, diloco-50: 4.64, diloco-250: 4.92, diloco-500: 5.31}
    explanation: |
      The training curves also agree: from step 2,000, all are within 3% of the published ones. With 500 local steps
      there are only six outer steps, so random variation is as large as the deviation from the published value.
