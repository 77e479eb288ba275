package cli

import (
	"errors"
	"net/http"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/perms"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
)

// The exit statuses.
const (
	ExitNotFine     = 1
	ExitUsage       = 2
	ExitUnreachable = 3
	// ExitConfig is the exit status of run for a wrong configuration: EX_CONFIG of sysexits.h. A Go program
	// that crashes exits with 2, so a service manager could not tell the two apart.
	ExitConfig = 78
)

// exitError is an error with the command's exit status, and a hint that tells the user what to do.
type exitError struct {
	code int
	err  error
	hint string
}

func (e *exitError) Error() string {
	if e.err == nil {
		return ""
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

// Fail returns an error that ends the command with this exit status. The hint may be empty. If err is nil, the command
// has already printed the problem.
func Fail(code int, hint string, err error) error { return &exitError{code, err, hint} }

// ErrNotFine exits with status 1 and prints nothing, because the command has already printed the problem.
var ErrNotFine = &exitError{code: ExitNotFine}

// DatabaseHint says what to do about a database that cannot be reached.
const DatabaseHint = "check that the database is running, and that its url and password under [databases] are right"

// Classify returns the exit status and the hint for an error.
func Classify(err error) (code int, hint string) {
	var exit *exitError
	var bad *config.Error
	var broker *host.UnreachableError
	var inUse *embeddeddriver.InUseError
	var away *admin.UnreachableError
	var remote *admin.RemoteError
	var queue *host.UnknownQueueError
	var foreign *perms.ForeignError
	switch {
	case errors.As(err, &exit):
		return exit.code, exit.hint
	case errors.As(err, &bad):
		return ExitUsage, "config.toml in the repository lists every setting with its default; " +
			"the archive has it as reference.toml, and the package in /usr/share/doc/guesthand"
	case errors.As(err, &queue), errors.As(err, &foreign), errors.Is(err, plugindir.ErrNoDirectory):
		return ExitUsage, ""
	case errors.As(err, &inUse):
		return ExitUnreachable, "commands can use the running host; " +
			`to start a second one, give it another data directory: data = "..."`
	case errors.As(err, &broker):
		return ExitUnreachable, "check that the broker is running, and that its address in the configuration is right"
	case errors.Is(err, host.ErrResourceUnreachable):
		return ExitUnreachable, DatabaseHint
	case errors.As(err, &away):
		return ExitUnreachable, "if the host is not running, start it with: guesthand run"
	case errors.As(err, &remote) && remote.Status >= 500:
		return ExitUnreachable, ""
	case errors.As(err, &remote) && remote.Status == http.StatusNotFound && !errors.Is(err, drivers.ErrNotFound):
		return ExitUsage, "" // an unknown queue, like UnknownQueueError above
	case errors.As(err, &remote):
		return ExitNotFine, ""
	}
	return ExitNotFine, ""
}
