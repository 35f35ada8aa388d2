"""A copy of the repository's scripts, with a stand-in for Swift."""
import os
import shutil
import subprocess

from single import ROOT

# A fake `swift`. It records its calls, writes the build plan that Package.swift would produce, and fails on request.
# Like Swift 6.4, it writes the plan only with the native build system, and warns that this system is deprecated.
FAKE_SWIFT = """#!/bin/sh
[ "$1" != --version ] || { echo "Swift version $(cat "$0.version") (swift-RELEASE)"; exit; }
kind=${WARREN_DEMO_BUILD:+demo} kind=${kind:-${WARREN_QUICK_BUILD:+quick}} kind=${kind:-full} place=.build/release
case "$*" in *"-c debug"*) kind=debug place=.build/debug ;; esac
echo "$* only=${WARREN_TEST_TARGET:-} $kind" >>calls
mkdir -p "$place"
case "$*" in
*"--build-system native"*) echo "warning: '--build-system native' has been deprecated"
    echo "${WARREN_QUICK_BUILD:+-DQUICK_BUILD} ${WARREN_DEMO_BUILD:+-DDEMO_BUILD}" >"$place.yaml" ;;
esac
echo "[1/2] Compiling Raft RaftCore.swift"
if [ -e broken ]; then
    echo "Sources/Machines/Raft/RaftCore.swift:7:1: error: cannot find 'quorum' in scope"
    echo "7 | return quorum"
    echo "[2/2] Compiling Other Other.swift"
    exit 1
fi
[ ! -e edited-meanwhile ] || { sleep 0.05; mv edited-meanwhile Sources/; touch Sources/edited-meanwhile; sleep 0.05; }
for product in warren warren-simulator; do
    case "$* " in
    *"--product $product "*) printf '#!/bin/sh\\necho %s "$@"\\n' $product >$place/$product
        chmod +x $place/$product ;;
    esac
done
"""


class Checkout:
    """A copy of the scripts, in which `swift` is the stand-in above."""

    def __init__(self, root):
        self.root = root
        for folder in ["Cluster", "Chaos", ".ci", "Tests"]:
            shutil.copytree(ROOT / folder, root / folder, ignore=shutil.ignore_patterns(
                "Corpus", "stored", "Golden", "*.swift", "__pycache__"))
        for folder in ["Sources", "bin"]:
            (root / folder).mkdir()
        (root / "Package.swift").touch()
        self.add_tools({"swift": FAKE_SWIFT, "swift.version": "6.4"})

    def run(self, script, *arguments, env=None, timeout=60):
        clean_environment = {name: value for name, value in os.environ.items() if not name.startswith("WARREN_")}
        return subprocess.run(
            [self.root / script, *arguments], env=clean_environment
            | {"PATH": f"{self.root}/bin:{clean_environment['PATH']}"} | (env or {}),
            cwd=self.root, capture_output=True, text=True, timeout=timeout)

    def builds(self):
        return (self.root / "calls").read_text().splitlines()

    def kinds(self):
        return [call.split()[-1] for call in self.builds()]

    def add_tools(self, tools):
        for name, text in tools.items():
            (self.root / "bin" / name).write_text(text)
            (self.root / "bin" / name).chmod(0o755)
