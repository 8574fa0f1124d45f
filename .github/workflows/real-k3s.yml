name: Quickstart with the real k3s

on:
  workflow_dispatch:
    inputs:
      k3s:
        description: A channel of k3s, such as stable, or a release, such as v1.34.1+k3s1
        default: stable
        required: true

permissions:
  contents: read

defaults:
  run:
    shell: bash # with pipefail

env:
  K3S_FILES: /var/tmp/k3s
  SITE_OUT: /var/tmp/site-logs

jobs:
  quickstart:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false # root has its own
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none

      - name: Download k3s and its installer
        env:
          RELEASE: ${{ inputs.k3s }}
        run: |
          mkdir -p "$K3S_FILES" "$SITE_OUT"
          cd "$K3S_FILES"
          get() { curl --fail --silent --show-error --location --retry 3 "$@"; }

          if [[ $RELEASE != *+k3s* ]]; then
            channel=https://update.k3s.io/v1-release/channels/$RELEASE
            page=$(get --output /dev/null --write-out '%{url_effective}' "$channel")
            RELEASE=${page##*/}
          fi

          assets=https://github.com/k3s-io/k3s/releases/download/${RELEASE/+/%2B}
          get --output k3s "$assets/k3s"
          get "$assets/sha256sum-amd64.txt" | grep ' k3s$' | sha256sum --check
          get --output install.sh https://get.k3s.io
          chmod +x k3s
          ./k3s --version | tee "$SITE_OUT/k3s-version.log" "$GITHUB_STEP_SUMMARY"

      - name: Prepare the runner
        run: |
          # On a nearly full disk, the kubelet deletes images and evicts pods.
          sudo rm -rf /usr/local/lib/android /usr/share/dotnet
          # debootstrap verifies Debian's packages with these keys.
          sudo apt-get update
          sudo apt-get install -y debian-archive-keyring
          # Ubuntu's profiles attach by path, so they would also confine the Debian hosts' programs.
          sudo aa-teardown || echo "::warning::Some AppArmor profiles are still loaded."
          sudo git config --system --add safe.directory "$PWD"

      - name: Follow the quickstart, and then the failover tests
        timeout-minutes: 100
        run: |
          sudo env "PATH=$PATH" "SITE_OUT=$SITE_OUT" make site-test ONLY=^TestQuickstart_ \
            K3S="$K3S_FILES/k3s" K3S_INSTALLER="$K3S_FILES/install.sh" 2>&1 | tee "$SITE_OUT/test.log"
          # go test also succeeds if the test is skipped or renamed.
          grep '^--- PASS: TestQuickstart_' "$SITE_OUT/test.log"

      - name: Collect the logs
        if: always()
        run: |
          sudo chown -R "$USER" "$SITE_OUT"
          sudo dmesg | tee "$SITE_OUT/kernel.log" >/dev/null
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: logs
          path: |
            ${{ env.SITE_OUT }}
            /var/tmp/kineshim-site/*.log
