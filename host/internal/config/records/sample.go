package records

import (
	"slices"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/redact"
)

// passwordFields are redacted in the answers of every sample, because modules are passed around more freely than records.
var passwordFields = []string{"password", "token", "api_key", "client_secret", "SecretAccessKey", "SessionToken"}

// ForSample returns a record without the handler's secrets, the named fields and headers, and the passwords in its answers.
func ForSample(r engine.Record, h config.Handler, names []string) engine.Record {
	message := r
	redact.New(names, h.Secrets, h.Injected()).Redact(&message)
	redact.New(slices.Concat(names, tokenFields, passwordFields), h.Secrets, h.Injected()).Redact(&r)
	r.Headers, r.Payload = message.Headers, message.Payload
	return r
}
