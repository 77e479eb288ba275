/* What a connection through the host does not have. */
#include "libpq.h"

int PQlibVersion(void) { return 170000; }

/* The host logs in and does TLS. */
void PQinitOpenSSL(int ssl, int crypto) {}
int PQsslInUse(PGconn *c) { return 0; }
const char *PQsslAttribute(PGconn *c, const char *name) { return NULL; }
int PQconnectionNeedsPassword(const PGconn *c) { return 0; }
int PQconnectionUsedPassword(const PGconn *c) { return 0; }

const char *const *PQsslAttributeNames(PGconn *c) {
	static const char *none;
	return &none;
}

/* Nothing arrives unasked, and the host refuses LISTEN. So there is never anything to wait for. */
PGnotify *PQnotifies(PGconn *c) { return NULL; }
int PQsocket(const PGconn *c) { return -1; }
int PQconsumeInput(PGconn *c) { return 1; }
int PQisBusy(PGconn *c) { return 0; }
int PQflush(PGconn *c) { return 0; }
int PQsetnonblocking(PGconn *c, int on) { return 0; }

/* Sets the connection's error, and returns the value that means a failure. */
static int refuse(PGconn *c, const char *what, int failure) {
	call("refuse", "(Os)", object(c), what);
	return failure;
}

PostgresPollingStatusType PQconnectPoll(PGconn *c) { return refuse(c, "asynchronous", PGRES_POLLING_FAILED); }
int PQsendQuery(PGconn *c, const char *text) { return refuse(c, "asynchronous", 0); }
char *PQencryptPassword(const char *password, const char *user) { return (char *)refuse(NULL, "password", 0); }
char *PQencryptPasswordConn(PGconn *c, const char *password, const char *user, const char *how) { return (char *)refuse(c, "password", 0); }

Oid lo_creat(PGconn *c, int mode) { return refuse(c, "large", InvalidOid); }
Oid lo_create(PGconn *c, Oid id) { return refuse(c, "large", InvalidOid); }
Oid lo_import(PGconn *c, const char *file) { return refuse(c, "large", InvalidOid); }
int lo_export(PGconn *c, Oid id, const char *file) { return refuse(c, "large", -1); }
int lo_unlink(PGconn *c, Oid id) { return refuse(c, "large", -1); }
int lo_open(PGconn *c, Oid id, int mode) { return refuse(c, "large", -1); }
int lo_close(PGconn *c, int fd) { return refuse(c, "large", -1); }
int lo_read(PGconn *c, int fd, char *data, size_t size) { return refuse(c, "large", -1); }
int lo_write(PGconn *c, int fd, const char *data, size_t size) { return refuse(c, "large", -1); }
int lo_lseek(PGconn *c, int fd, int offset, int whence) { return refuse(c, "large", -1); }
int lo_tell(PGconn *c, int fd) { return refuse(c, "large", -1); }
int lo_truncate(PGconn *c, int fd, size_t size) { return refuse(c, "large", -1); }
