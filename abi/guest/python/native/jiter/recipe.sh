# shellcheck shell=bash disable=SC2034,SC2154
sdist jiter 0.21.0
crate "$source/crates/jiter-python" jiter_python
link jiter.jiter jiter_python.a
wrapper jiter
pack jiter "$source/LICENSE"
