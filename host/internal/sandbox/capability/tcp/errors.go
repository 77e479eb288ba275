package tcp

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/syserr"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// Records store these texts.
var (
	errRefused     = errors.New("connection refused")
	errNoHost      = errors.New("no such host")
	errCertificate = errors.New("certificate refused")
	errHandshake   = errors.New("TLS handshake failed")
)

var knownErrors = []capability.Error{
	{Err: errRefused, Code: abi.ErrUnavailable},
	{Err: errNoHost, Code: abi.ErrUnavailable},
	{Err: errCertificate, Code: abi.ErrUnavailable},
	{Err: errHandshake, Code: abi.ErrUnavailable},
	{Err: capability.ErrLeft, Code: abi.ErrUnavailable, Expected: true}, // libraries read until the run ends
}

// names are what the SDKs turn into the errors that libraries expect. All other errors are ECONNRESET.
var names = map[error]string{
	errRefused:               "ECONNREFUSED",
	errNoHost:                "ENOTFOUND",
	errCertificate:           "ECERT",
	errHandshake:             "EPROTO",
	capability.ErrNotGranted: "EACCES",
	capability.ErrTooLarge:   "ENOBUFS",
	capability.ErrMalformed:  "EINVAL",
	capability.ErrTimedOut:   "ETIMEDOUT",
}

// causeOf returns an error's text without the words of its code. If a guest repeated those, the engine would add the
// cause a second time.
func causeOf(k *capability.Kind, err error) string {
	if _, why := k.Explain(err); why != "" {
		return why
	}
	return err.Error()
}

// bare returns a socket's error as Linux has it, and without its addresses. The local port would make each dead letter's cause unique.
func bare(err error) error {
	if call, ok := errors.AsType[*os.SyscallError](err); ok {
		return syserr.Portable(call.Err)
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return syserr.Portable(op.Err)
	}
	return err
}

func dialError(to server, err error) error {
	lookup, _ := errors.AsType[*net.DNSError](err)
	switch {
	case errors.Is(err, capability.ErrNotGranted):
		why := strings.TrimPrefix(bare(err).Error(), capability.ErrNotGranted.Error()+": ")
		return fmt.Errorf("%w: connect to %s: %s", capability.ErrNotGranted, to, why)
	case os.IsTimeout(err) || errors.Is(bare(err), syscall.ETIMEDOUT):
		return fmt.Errorf("%w: connect to %s: no answer in time (tcp.timeout)", capability.ErrTimedOut, to)
	case lookup != nil && lookup.IsNotFound:
		err = errNoHost
	case errors.Is(bare(err), syscall.ECONNREFUSED):
		err = errRefused
	}
	return fmt.Errorf("%w: connect to %s: %w", capability.ErrUnavailable, to, bare(err))
}

func handshakeError(err error) error {
	if wrong, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Errorf("%w: %.300v (tcp.roots adds authorities)", errCertificate, wrong.Err)
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return fmt.Errorf("%w: the server answered without TLS; this port may need STARTTLS, or no TLS", errHandshake)
	}
	return fmt.Errorf("%w: %w", errHandshake, bare(err))
}
