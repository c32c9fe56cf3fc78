# docker compose up               run an experiment, with progress and the report at http://localhost:8000
# docker compose up jupyter       start Jupyter on the results and print its URL
# docker compose up live          run an experiment in real time on the host kernel
# docker compose up gpu           run an experiment that sets `torch: {device: cuda}` on the host's NVIDIA GPUs
#
# After updating the testbed, add --build to these commands. Otherwise, Compose reuses the old image.
#
# To remove all the containers:   docker compose --profile '*' down
#
# To run a different experiment:  EXPERIMENT=experiments/non-iid.yaml docker compose up
#
# To run on three Dask workers:   CLUSTER=tcp://scheduler:8786 docker compose --profile cluster up --scale worker=3
# To use an existing cluster, set CLUSTER to its scheduler's address and omit the profile.

x-container: &container
  image: wan-testbed
  read_only: true
  # The entrypoint (testbed/setup/as_owner.sh) needs these capabilities to switch from root to the owner of results/.
  # It drops them before running the command.
  cap_drop: [ALL]
  cap_add: [SETUID, SETGID, SETPCAP]
  security_opt: ["no-new-privileges:true"]
  # Guest memory is backed by a file in /tmp, which is mapped executable.
  tmpfs: ["/tmp:exec"]
  environment:
    XDG_CACHE_HOME: /wan-testbed/results/.cache
  # `z` gives the directories an SELinux label that containers can share. It has no effect without SELinux.
  volumes:
    - ./algorithms:/wan-testbed/algorithms:z
    - ./topologies:/wan-testbed/topologies:ro,z
    - ./experiments:/wan-testbed/experiments:ro,z
    - ./results:/wan-testbed/results:z

services:
  testbed:
    <<: *container
    pull_policy: never    # the image is not published, so it is built if it is missing
    build: &build
      context: .
      target: testbed
      # PyTorch version and package sources, taken from the environment (see testbed/setup/environment.sh).
      args: [TORCH, TORCH_INDEX, PIP_INDEX_URL, PIP_EXTRA_INDEX_URL, PIP_FIND_LINKS]
    command: testbed run ${EXPERIMENT:-experiments/default.yaml}
    environment:
      XDG_CACHE_HOME: /wan-testbed/results/.cache
      TESTBED_CLUSTER: ${CLUSTER:-}

  # Self-contained image that includes algorithms/, topologies/ and experiments/: docker compose build whole
  whole:
    image: wan-testbed-whole
    profiles: [whole]
    pull_policy: never
    build: {<<: *build, target: whole}

  gpu:
    <<: *container
    image: wan-testbed-gpu
    pull_policy: never
    build:
      <<: *build
      args: [TORCH_BUILD=cuda, TORCH, PIP_INDEX_URL, PIP_EXTRA_INDEX_URL, PIP_FIND_LINKS]
    profiles: [gpu]
    command: testbed run ${EXPERIMENT:-experiments/default.yaml}
    deploy:
      resources:
        reservations:
          devices: [{driver: nvidia, count: all, capabilities: [gpu]}]

  reports:
    <<: *container
    pull_policy: never    # reuse the image built for `testbed`
    depends_on: [testbed]
    command: testbed serve --host 0.0.0.0 --port ${REPORTS_PORT:-8000}
    ports: ["127.0.0.1:${REPORTS_PORT:-8000}:${REPORTS_PORT:-8000}"]

  # Access to the scheduler allows arbitrary code execution on the workers, so its port is not published.
  scheduler:
    <<: *container
    pull_policy: never
    profiles: [cluster]
    command: dask scheduler --port 8786 --no-dashboard

  worker:
    <<: *container
    pull_policy: never
    profiles: [cluster]
    depends_on: [scheduler]
    command: dask worker tcp://scheduler:8786 --nthreads 1 --no-dashboard

  jupyter:
    <<: *container
    pull_policy: never
    build: *build
    profiles: [jupyter]
    command: >-
      jupyter lab --allow-root --no-browser --log-level=WARN --ip=* --port=${JUPYTER_PORT:-8888}
      --ServerApp.custom_display_url=http://localhost:${JUPYTER_PORT:-8888}/lab/tree/analysis.ipynb
      results/analysis.ipynb
    ports: ["127.0.0.1:${JUPYTER_PORT:-8888}:${JUPYTER_PORT:-8888}"]

  live:
    <<: *container
    pull_policy: never
    build: *build
    profiles: [live]
    entrypoint: [testbed/setup/as_owner.sh, --networks]
    command: testbed run --engine live ${EXPERIMENT:-experiments/real-time.yaml}
    # The command retains SYS_ADMIN to create the namespaces in which it configures the network. It retains
    # SETFCAP only if results/ belongs to root.
    cap_add: [SETUID, SETGID, SETPCAP, SYS_ADMIN, SETFCAP]
    # Docker's default AppArmor profile blocks writes to network sysctls.
    security_opt: ["no-new-privileges:true", "apparmor=unconfined"]
