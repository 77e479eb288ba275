# shellcheck shell=bash disable=SC2034,SC2154
sdist bcrypt 5.1.0
crate "$source/src/_bcrypt" bcrypt_rust --config 'profile.release.package.blowfish.opt-level=3'
link bcrypt._bcrypt bcrypt_rust.a
pack "$source/src/bcrypt" "$source/LICENSE"
