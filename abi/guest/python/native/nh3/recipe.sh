# shellcheck shell=bash disable=SC2034,SC2154
sdist nh3 0.3.8
crate "$source" nh3
link nh3.nh3 nh3.a
wrapper nh3
pack nh3 "$source/LICENSE"
