# Runs the README's test command, and every week all tests. Those that need root or Debian are skipped.
# `make test` installs its system packages, PyTorch's CPU build and the datasets, and builds the guest kernel unless it
# was restored. The runner's image provides the browser.
name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
  schedule:
    - cron: "17 3 * * 1"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  # Installed kernels only: the directory of an unfinished build has a suffix.
  KERNELS: ~/.cache/wan-testbed/kernel-????????????????

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version

      # Ubuntu denies them to ordinary users. Chromium's sandbox and several tests need them.
      - name: Allow user namespaces
        run: sudo sysctl --ignore --write kernel.apparmor_restrict_unprivileged_userns=0

      - name: Identify the compiler and the linker
        id: tools
        run: echo "digest=$({ gcc --version; ld --version; } | sha256sum | cut -c 1-16)" >>"$GITHUB_OUTPUT"

      # The key covers the inputs in recipe.py and the build commands. On Ubuntu, sources.py pins the source.
      - name: Restore the guest kernel
        id: kernel
        uses: actions/cache/restore@v5
        with:
          path: ${{ env.KERNELS }}
          key: >-
            kernel-${{ runner.arch }}-${{ steps.tools.outputs.digest }}-${{ hashFiles(
            'testbed/engines/virtual/kernel/guest.config',
            'testbed/engines/virtual/kernel/guest.patch',
            'testbed/engines/virtual/kernel/iomem.patch',
            'testbed/engines/virtual/kernel/compile.sh',
            'testbed/engines/virtual/kernel/sources.py',
            'testbed/engines/virtual/kernel/recipe.py',
            'testbed/engines/virtual/kernel/build.py',
            'testbed/engines/virtual/kernel/commands.py') }}

      # The timeout is shorter than the job's, so that the kernel is also saved after a hang.
      - name: Run the tests
        if: github.event_name != 'schedule'
        run: make test
        timeout-minutes: 35

      - name: Run all tests
        if: github.event_name == 'schedule'
        run: make --keep-going test-all
        timeout-minutes: 230

      - name: Save the guest kernel
        if: ${{ !cancelled() && steps.kernel.outcome == 'success' && steps.kernel.outputs.cache-hit != 'true' }}
        uses: actions/cache/save@v5
        with:
          path: ${{ env.KERNELS }}
          key: ${{ steps.kernel.outputs.cache-primary-key }}
