// Package limit is kept only for compatibility. Package host/internal/store/limit documents its names.
package limit

import (
	"log/slog"

	"github.com/guesthand/guesthand/host/internal/store/limit"
)

type (
	Limit   = limit.Limit
	Key     = limit.Key
	Options = limit.Options
	Limiter = limit.Limiter
	Claim   = limit.Claim
	Group   = limit.Group
	Bucket  = limit.Bucket
)

func AloneWithFile(file string, log *slog.Logger) Bucket { return limit.AloneWithFile(file, log) }

func ParseKey(text string) (Key, error) { return limit.ParseKey(text) }

func New(o Options) *Limiter { return limit.New(o) }

func Alone() Bucket { return limit.Alone() }
