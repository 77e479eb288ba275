# shellcheck shell=bash disable=SC2034,SC2154
sdist orjson 3.13.0
crate "$source" orjson
link orjson.orjson orjson.a
sed '/\*\//q' "$source/include/yyjson/yyjson.h" >yyjson
pack "$source/pysrc/orjson" "$source"/LICENSE-* "$PWD/yyjson"
