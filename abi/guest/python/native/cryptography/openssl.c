/* What cryptography needs around it: random numbers that have no state, a fast test for primes, and no cffi. */
#include <Python.h>
#include <openssl/bn.h>
#include <openssl/crypto.h>
#include <openssl/rand.h>
#include <wasi/api.h>

/* OpenSSL's own generator would become part of the image, and each message would get the same keys. */
static int draw(unsigned char *p, int n) { return __wasi_random_get(p, (size_t)n) == 0; }
static int ready(void) { return 1; }
static const RAND_METHOD from_host = {.bytes = draw, .pseudorand = draw, .status = ready};

int OPENSSL_init_ssl(uint64_t options, const OPENSSL_INIT_SETTINGS *settings) { return OPENSSL_init_crypto(options, settings); }

/* OpenSSL compares these before it trusts the environment. */
int getuid(void) { return 0; }
int geteuid(void) { return 0; }
int getgid(void) { return 0; }
int getegid(void) { return 0; }

/* ---- Primes, linked with --wrap. Each load of a private RSA key tests two, which takes over half a second here. */

#define IMPORT(name) __attribute__((import_module("guesthand_v1"), import_name(#name))) extern
IMPORT(call_start) int32_t gh_call_start(const void *, size_t, const void *, size_t, const void *, size_t, int64_t);
IMPORT(call_wait) int32_t gh_call_wait(int32_t, void *, size_t);

/* Returns 1 for a prime, 0 for another number, and -1 if the number is too large for the host, or the host too old. */
static int ask_host(const BIGNUM *n) {
	static const char name[] = "compute", request[] = "prime 8";
	unsigned char number[512], answer[256];
	if (BN_is_negative(n) || BN_num_bytes(n) > sizeof number) return -1;
	int32_t call = gh_call_start(name, strlen(name), request, strlen(request), number, BN_bn2bin(n, number), 0);
	int32_t size = gh_call_wait(1, answer, sizeof answer);
	OPENSSL_cleanse(number, sizeof number);
	return call == 1 && size == 1 ? answer[0] : -1;
}

int __real_BN_check_prime(const BIGNUM *, BN_CTX *, BN_GENCB *);
int __wrap_BN_check_prime(const BIGNUM *n, BN_CTX *context, BN_GENCB *progress) {
	int prime = ask_host(n);
	return prime >= 0 ? prime : __real_BN_check_prime(n, context, progress);
}

int __real_ossl_bn_check_generated_prime(const BIGNUM *, int, BN_CTX *, BN_GENCB *);
int __wrap_ossl_bn_check_generated_prime(const BIGNUM *n, int rounds, BN_CTX *context, BN_GENCB *progress) {
	/* The host only sorts out candidates. OpenSSL has the last word on a new key. */
	return ask_host(n) == 0 ? 0 : __real_ossl_bn_check_generated_prime(n, rounds, context, progress);
}

/* ---- The module _openssl. cryptography itself uses cffi only to compare versions. pyOpenSSL needs the real one. */

static const char source[] =
	"class ffi: string = bytes\n"
	"class Lib:\n"
	"    CRYPTOGRAPHY_PACKAGE_VERSION = b'" VERSION "'\n"
	"    Cryptography_HAS_EVP_PKEY_DHX = 1\n"
	"    def OpenSSL_version_num(self): return number\n"
	"    def __dir__(self): return ['Cryptography_HAS_EVP_PKEY_DHX']\n"
	"    def __getattr__(self, name):\n"
	"        if name.startswith('Cryptography_HAS_'): return 0\n"
	"        raise AttributeError(f'{name} needs cffi, which a handler lacks')\n"
	"lib = Lib()\n";

PyObject *PyInit__openssl(void) {
	if (!RAND_set_rand_method(&from_host)) return PyErr_Format(PyExc_ImportError, "OpenSSL keeps its own generator");
	PyObject *module = PyModule_New("_openssl");
	if (!module || PyModule_AddIntConstant(module, "number", (long)OpenSSL_version_num()) < 0) return NULL;
	PyObject *names = PyModule_GetDict(module);
	return PyRun_String(source, Py_file_input, names, names) ? module : NULL;
}
