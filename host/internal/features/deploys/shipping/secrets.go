package shipping

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
)

// Bounds of the secrets of one handler. They are a part of its record; see room.go.
const (
	MaxSecrets     = 32
	MaxSecretBytes = 8 << 10 // of all names and values
)

// secretName matches the names that every language can read as environment variables.
var secretName = lazy.Regexp(`^[A-Za-z_][A-Za-z0-9_]{0,63}$`)

// SecretChange replaces some secrets of a handler. The others stay.
type SecretChange struct {
	Set    config.Secrets
	Delete []string
}

// Validate returns a drivers.ErrInvalid that shows no value. Nor does it show a wrong name, because that may be a value.
func (c SecretChange) Validate() error {
	for _, name := range slices.Concat(slices.Sorted(maps.Keys(c.Set)), c.Delete) {
		switch value, set := c.Set[name]; {
		case !secretName.MatchString(name):
			return fail(drivers.ErrInvalid, "the name of a secret has 1 to 64 letters, digits and _, and does not begin with a digit")
		case set && slices.Contains(c.Delete, name):
			return fail(drivers.ErrInvalid, "the secret %s cannot be both set and deleted", name)
		case set && value == "":
			return fail(drivers.ErrInvalid, "the secret %s is empty", name)
		case !utf8.ValidString(value) || strings.ContainsRune(value, 0):
			return fail(drivers.ErrInvalid, "the secret %s is not text in UTF-8; encode it, for example in Base64", name)
		}
	}
	return nil
}

// ChangeSecrets replaces secrets of a plan's handler, for all its versions. It first starts the serving version with them once.
func (s *Shipper) ChangeSecrets(ctx context.Context, job string, c SecretChange) (Change, error) {
	if len(c.Set)+len(c.Delete) == 0 {
		return Change{}, fail(drivers.ErrInvalid, "name at least one secret to set or to delete")
	}
	if err := c.Validate(); err != nil {
		return Change{}, err
	}
	return s.run(ctx, job, func(ctx context.Context, r record.Record, _ bool) (Change, error) {
		serving, ok := r.Version(r.Serving)
		if !ok {
			return Change{}, errNoVersions(job)
		}
		if !r.Owner.Exists() {
			return Change{}, fail(ErrRefused, "%s belongs to no plan, so its secrets are set under [handlers.%[1]s] in config.toml", job)
		}
		next := r.Clone()
		var err error
		if next.Owner, err = s.planKeeper.withSecrets(job, r.CanaryOwner(), c); err != nil { // the canary has the most secrets
			return Change{}, err
		}
		keepApart(&next, r.Owner, c)
		read := func(ctx context.Context) (_, _ []byte, _ error) { return s.contents.read(ctx, serving) }
		check, err := s.try(ctx, job, serving.Digest, next.Owner, read)
		if err != nil {
			return Change{}, err
		}
		next.NoteCheck(serving.Digest, check)
		done := Change{Job: job, Version: serving.Number, Digest: serving.Digest}
		return done, s.store.catalog.Change(ctx, job, catalog.Operator, s.publisher.replaceIfRoom(r.Revision, next))
	})
}

// keepApart takes the secrets of the canary out of next.Owner again, unless a change has replaced or deleted them.
func keepApart(next *record.Record, before ownership.Owner, c SecretChange) {
	next.CanarySecrets = maps.Clone(next.CanarySecrets)
	for name := range next.CanarySecrets {
		switch {
		case c.Set[name] != "" || slices.Contains(c.Delete, name):
			delete(next.CanarySecrets, name)
		case before.Secrets[name] == nil:
			delete(next.Owner.Secrets, name)
		default:
			next.Owner.Secrets[name] = before.Secrets[name]
		}
	}
}

// hasSecrets reports whether an owner has these secrets already.
func (pk *planKeeper) hasSecrets(job string, o ownership.Owner, secrets config.Secrets) bool {
	if len(secrets) == 0 {
		return true
	}
	known, err := decrypt(pk.store.keys, job, o)
	for name, value := range secrets {
		if err != nil || known[name] != value {
			return false
		}
	}
	return true
}

// withSecrets returns an owner after a change of its secrets.
func (pk *planKeeper) withSecrets(job string, o ownership.Owner, c SecretChange) (ownership.Owner, error) {
	vault, err := pk.store.keys[0].Vault(job, o.ID)
	if err != nil {
		return o, err
	}
	all := map[string][]byte{}
	maps.Copy(all, o.Secrets)
	for _, name := range c.Delete {
		if o.Secrets[name] == nil { // after a misspelt name, the secret would stay in use
			return o, fail(drivers.ErrNotFound, "%s has no secret %s; guesthand secrets %[1]s lists the names", job, name)
		}
		delete(all, name)
	}
	for name, value := range c.Set {
		all[name] = vault.Encrypt(name, value)
	}
	size := 0
	for name, encrypted := range all {
		size += len(name) + len(encrypted) - seal.Overhead
	}
	if len(all) > MaxSecrets || size > MaxSecretBytes {
		return o, fail(ErrRefused, "%s would have %d secrets with %d bytes in their names and values; a handler can have %d secrets with %d bytes",
			job, len(all), size, MaxSecrets, MaxSecretBytes)
	}
	o.Secrets = all
	return o, nil
}

// decrypt returns the secrets of a job, or nil if it has none.
func decrypt(keys seal.Keys, job string, o ownership.Owner) (config.Secrets, error) {
	if len(o.Secrets) == 0 {
		return nil, nil
	}
	all := config.Secrets{}
	var unreadable []string
	for name, encrypted := range o.Secrets {
		value, _, err := keys.Decrypt(job, o.ID, name, encrypted)
		if err != nil {
			unreadable = append(unreadable, name)
		}
		all[name] = value
	}
	if len(unreadable) > 0 {
		slices.Sort(unreadable)
		return nil, fmt.Errorf("some secrets were encrypted with another [store] key; add it to old_keys, or "+
			"set them again with: guesthand secrets %s --secret %s", job, strings.Join(unreadable, " --secret "))
	}
	return all, nil
}
