# A Ray cluster and a Ray Train job. Run local_address.py first.
network: {preset: star, workers: 2, links: {bandwidth: 20 Mbit/s, rtt: 0 ms}}
compute: {step: 100 ms}
programs:
  - {run: cc -shared -fPIC -o random_device.so random_device.c, on: server}
  # Without the provider, Ray asks cloud metadata services even if usage statistics are disabled.
  - run: >-
      echo 'provider: { type: local }' > $HOME/ray_bootstrap_config.yaml;
      LD_PRELOAD=$PWD/random_device.so exec ray start --head --block --num-cpus 0 --include-dashboard false
      --node-ip-address $(hostname -I) --disable-usage-stats
    on: server
    after: 2 s
    service: true
    env: &env {RAY_USAGE_STATS_ENABLED: "0", RAY_AUTH_TOKEN: shared-by-this-cluster}
  - run: >-
      LD_PRELOAD=$PWD/random_device.so exec ray start --block --address server:6379
      --node-ip-address $(hostname -I) --disable-usage-stats
    after: 5 s
    service: true
    env: *env
  - {run: LD_PRELOAD=$PWD/random_device.so exec python ray_train.py, on: server, after: 5 s, env: *env}
