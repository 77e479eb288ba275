// Package journal is kept only for compatibility. Package host/internal/sandbox/journal documents its names.
package journal

import (
	"log/slog"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
)

type (
	Journal  = journal.Journal
	Waiter   = journal.Waiter
	Store    = journal.Store
	Message  = journal.Message
	BadError = journal.BadError
)

const BucketName = journal.BucketName

func New(b drivers.Bucket, secret []byte, log *slog.Logger) *Store {
	return journal.New(b, secret, log)
}

func Origin(secret []byte, digest string) *engine.Origin { return journal.Origin(secret, digest) }

func Remedy(err error) string { return journal.Remedy(err) }
