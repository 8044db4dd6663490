#!/bin/bash
# Runs a cargo command that only compiles, and shows how far it is. Without a terminal, cargo itself can be silent for minutes.
set -euo pipefail
rust=$(dirname "$0")/rust.sh
if [ -t 2 ]; then exec "$rust" "$@"; fi

# Turns cargo's progress bar into a line every few seconds, and passes all else on.
report_progress() {
    local bar='^ *Building \[.*\] ([0-9]+)/([0-9]+):? *(.*[^ ])? *$' line='' part progress='' reported=0 status
    while true; do
        status=0
        IFS= read -r -t 1 part || status=$?
        line+=$part
        # A higher status is the timeout.
        if [ "$status" -eq 1 ]; then return; fi

        if [ "$status" -eq 0 ]; then
            line=${line//$'\e[K'/}
            if [[ $line =~ $bar ]]; then
                progress="${BASH_REMATCH[1]} of ${BASH_REMATCH[2]} parts; compiling ${BASH_REMATCH[3]}"
            elif [[ $line == *[^\ ]* && $line != '   Compiling '* ]]; then
                printf '%s\n' "$line"
            fi
            line=
        fi

        if [ -n "$progress" ] && [ $((SECONDS - reported)) -ge 5 ]; then
            reported=$SECONDS
            printf '%9d:%02d built %s\n' $((SECONDS / 60)) $((SECONDS % 60)) "$progress"
        fi
    done
}

export CARGO_TERM_PROGRESS_WHEN=always CARGO_TERM_PROGRESS_WIDTH=140 CARGO_TERM_COLOR=never
{ "$rust" "$@" 2>&1 >&3 | stdbuf -oL tr '\r' '\n' | report_progress >&2; } 3>&1
