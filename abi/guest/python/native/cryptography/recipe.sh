# shellcheck shell=bash disable=SC2034,SC2154
fetch openssl openssl=3.5.10-1~deb13u1
if [ ! -d openssl ]; then (
	cd "$work/openssl"
	[ -f Makefile ] || CC=$CC AR=llvm-ar-19 RANLIB=llvm-ranlib-19 CFLAGS="${flags[*]}" ./Configure linux-generic32 \
		--with-rand-seed=getrandom --openssldir=/nonexistent -DNO_SYSLOG -DNO_CHMOD -D_WASI_EMULATED_MMAN \
		no-{asm,async,threads,shared,module,dso,engine,sock,dgram,quic,ui-console,secure-memory,autoload-config,atexit} \
		no-{apps,tests,docs,makedepend,cmp,ct,ts,srp,http,comp,aria,sm2,ec2m,slh-dsa,whirlpool,mdc2}
	make -s build_generated
	perl util/mkbuildinf.pl clang wasm32-wasi >crypto/buildinf.h # without this machine's folders
	make -s -j"$jobs" libcrypto.a
	mkdir -p "$out/openssl/lib"
	cp -r include "$out/openssl"
	cp libcrypto.a "$out/openssl/lib"
	llvm-ar-19 rcs "$out/openssl/lib/libssl.a" # empty: only pyOpenSSL needs TLS
); fi

sdist cryptography 51.0.1
change "$source/src/rust/cryptography-cffi/build.rs" '1!d; c fn main() {}' # openssl.c takes the place of its cffi module
OPENSSL_DIR=$out/openssl OPENSSL_STATIC=1 crate "$source" cryptography_rust -p cryptography-rust
glue -I"$out/openssl/include" -DVERSION="\"$version\""
link cryptography.hazmat.bindings._rust --wrap={BN_check_prime,ossl_bn_check_generated_prime} glue.objects/*.o cryptography_rust.a
pack "$source/src/cryptography" "$source"/LICENSE* "$work/openssl/LICENSE.txt"
