#!/bin/bash
# Runs the make targets in the arguments with instrumented programs, and reports which lines they did not run. The daemons and commands
# on the test machines count too. A failed test does not prevent the report.
set -euo pipefail
cd "$(dirname "$0")/../.."

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
report=$target/coverage
# The lab mounts this directory on each test machine.
counts=/run/systole-coverage
as_root() { if [ "$(id -u)" -eq 0 ]; then "$@"; else sudo "$@"; fi; }

# The tools must belong to the compiler's version of LLVM.
llvm=$(scripts/rust.sh rustc --quiet --package systole-replication -- -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
scripts/setup-test.sh coverage "$llvm"

rm -rf "$report"
mkdir -p "$report"
as_root mkdir "$counts"
trap 'as_root rm -r "$counts"' EXIT
# Some of the programs run as other users, and share their file with root.
as_root setfacl --modify other::rwx,default:user::rw,default:group::rw,default:other::rw "$counts"

# The test machines pass on no environment, so the file's name is linked into each program.
echo "const char coverage_file[] = \"$counts/%c%m.profraw\";" | cc -x c -c -o "$target/coverage.o" -
export COVERAGE_OBJECT=$target/coverage.o RUSTC_WORKSPACE_WRAPPER=$PWD/scripts/test/coverage-rustc.sh
scripts/rust.sh test --locked --workspace --no-run
make --keep-going "$@" || echo "coverage: some tests failed, so lines that they would run may be reported"

objects=()
while read -r program; do objects+=(--object "$program"); done < <(
    scripts/rust.sh test --locked --workspace --no-run --message-format json | sed -n 's/.*"executable":"\([^"]*\)".*/\1/p' | grep -v /xtask
)
"llvm-profdata-$llvm" merge --sparse --output "$report/counts" "$counts"/*.profraw
options=(--instr-profile "$report/counts" --ignore-filename-regex '/(tests|benches|lab)/|tests\.rs$' "${objects[@]}" --sources crates)
"llvm-cov-$llvm" show --format html --output-dir "$report/html" "${options[@]}"

"llvm-cov-$llvm" export --format lcov --skip-functions "${options[@]}" | awk -F '[:,]' -v root="$PWD/" -v list="$report/not-run.txt" '
    function flush() {
        if (first) print file ":" first (last > first ? "-" last : "") >list
        first = 0
    }
    $1 == "SF" { flush(); file = substr($0, 4 + length(root)); split(file, parts, "/"); crate = parts[2] }
    $1 == "DA" { lines[crate]++ }
    $1 == "DA" && $3 > 0 { flush() }
    $1 == "DA" && $3 == 0 { missed[crate]++; if (!first) first = $2; last = $2 }
    END {
        flush()
        for (crate in lines) printf "%-12s %6d of %6d lines not run\n", crate, missed[crate], lines[crate] | "sort"
    }'
echo "coverage: the lines are listed in $report/not-run.txt, and shown in $report/html/index.html"
