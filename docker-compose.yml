# docker compose up               runs an experiment; http://localhost:8000 shows how it goes, and then its report
# docker compose up jupyter       opens the results in Jupyter, at the address that it prints
# docker compose up live          runs an experiment in real time, on this machine's own kernel
#
# EXPERIMENT names another file:  EXPERIMENT=experiments/non-iid.yaml docker compose up
#
# CLUSTER=tcp://scheduler:8786 docker compose --profile cluster up --scale worker=3    sends the runs to three workers;
# with the address of another scheduler, and without the profile, to that one's

x-container: &container
  image: wan-testbed
  read_only: true
  # A container starts as root and at once becomes whoever owns results/ (testbed/setup/as_owner.sh). That takes these
  # three, and what runs then has none.
  cap_drop: [ALL]
  cap_add: [SETUID, SETGID, SETPCAP]
  security_opt: ["no-new-privileges:true"]
  # A guest's memory is a file that programs run from.
  tmpfs: ["/tmp:exec"]
  environment:
    XDG_CACHE_HOME: /wan-testbed/results/.cache
  volumes:
    - ./algorithms:/wan-testbed/algorithms
    - ./topologies:/wan-testbed/topologies:ro
    - ./experiments:/wan-testbed/experiments:ro
    - ./results:/wan-testbed/results

services:
  testbed:
    <<: *container
    build: &build
      context: .
      target: testbed
      # As set by whoever builds: which PyTorch, and where pip finds it (testbed/setup/environment.sh).
      args: [TORCH, PIP_INDEX_URL, PIP_EXTRA_INDEX_URL, PIP_FIND_LINKS]
    command: testbed run ${EXPERIMENT:-experiments/default.yaml}
    environment:
      XDG_CACHE_HOME: /wan-testbed/results/.cache
      TESTBED_CLUSTER: ${CLUSTER:-}

  # An image for other machines, which holds the user's own folders as they are: docker compose build whole
  whole:
    image: wan-testbed-whole
    profiles: [whole]
    build: {<<: *build, target: whole}

  reports:
    <<: *container
    pull_policy: never    # the image is the one built for `testbed`
    depends_on: [testbed]
    command: testbed serve --host 0.0.0.0 --port ${REPORTS_PORT:-8000}
    ports: ["127.0.0.1:${REPORTS_PORT:-8000}:${REPORTS_PORT:-8000}"]

  # Whoever reaches a scheduler can have its workers run anything, so its port is open to these containers alone.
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
    build: *build
    profiles: [jupyter]
    command: >-
      jupyter lab --allow-root --no-browser --log-level=WARN --ip=* --port=${JUPYTER_PORT:-8888}
      --ServerApp.custom_display_url=http://localhost:${JUPYTER_PORT:-8888}/lab/tree/analysis.ipynb
      results/analysis.ipynb
    ports: ["127.0.0.1:${JUPYTER_PORT:-8888}:${JUPYTER_PORT:-8888}"]

  live:
    <<: *container
    build: *build
    profiles: [live]
    entrypoint: [testbed/setup/as_owner.sh, --networks]
    command: testbed run --engine live ${EXPERIMENT:-experiments/real-time.yaml}
    # One right more, which its command keeps: to make a namespace for the network, in which it may do what root may.
    cap_add: [SETUID, SETGID, SETPCAP, SYS_ADMIN]
    # Where there is AppArmor, Docker's profile forbids a network's settings.
    security_opt: ["no-new-privileges:true", "apparmor=unconfined"]
