# Is data parallelism or pipeline parallelism faster over a WAN, when one of three workers has a quarter of the speed?
# Each runs with even shares, and with shares of the batch or of the layers in proportion to the workers' speeds.
network: {preset: star, workers: 3, links: {bandwidth: 5 Mbit/s, rtt: 20 ms}}
compute: {flops: 100 MFLOP/s, slowdown: [1, 1, 4]}
programs:
  data-even: python parallelism.py data
  data-proportional: python parallelism.py data --shares 4 4 1
  pipeline-even: python parallelism.py pipeline
  pipeline-proportional: python parallelism.py pipeline --shares 4 4 1
horizon: {time: 60 s, target: 90 %}
