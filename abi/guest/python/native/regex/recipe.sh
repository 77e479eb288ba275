# shellcheck shell=bash disable=SC2034,SC2154
sdist regex 2026.12.28
archive regex "${headers[@]}" "$source"/src/*.c
link regex._regex regex.a
pack "$source/regex" "$source/LICENSE.txt"
