package seal

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

// Keys are the keys of a host. The first one writes, and all of them read.
type Keys []Key

// KeysOf returns [store] key and old_keys. It is empty without a key.
func KeysOf(c *config.Config) (ks Keys) {
	for _, key := range config.StoreKeys(c) {
		ks = append(ks, key)
	}
	return ks
}

// Open is Key.Open for a value of any of the keys.
func (ks Keys) Open(name string, s Sealed, v any) error {
	for _, k := range ks {
		if k.HasSealed(name, s) {
			return k.Open(name, s, v)
		}
	}
	return ErrForeign
}

// Unmarshal is Open for what Key.Marshal has returned.
func (ks Keys) Unmarshal(name string, text []byte, v any) error {
	var s Sealed
	if json.Unmarshal(text, &s) != nil {
		return ErrForeign
	}
	return ks.Open(name, s, v)
}

// Lacks reports whether a value names a key that is none of these.
func (ks Keys) Lacks(s Sealed) bool {
	return s.Key != "" && !slices.ContainsFunc(ks, func(k Key) bool { return k.ID() == s.Key })
}

// Reseal returns a value of an old key with the seal of the first key, and true. It returns any other value as it is.
func (ks Keys) Reseal(name string, s Sealed) (Sealed, bool) {
	if ks[0].HasSealed(name, s) || !slices.ContainsFunc(ks, func(k Key) bool { return k.HasSealed(name, s) }) {
		return s, false
	}
	return Sealed{Value: s.Value, MAC: ks[0].mac(name, s.Value), Key: ks[0].ID()}, true
}

// Decrypt returns the value of a job's secret, and the index of its key. The error is ErrUnreadable.
func (ks Keys) Decrypt(job, owner, name string, encrypted []byte) (value string, index int, err error) {
	for i, k := range ks {
		vault, err := k.Vault(job, owner)
		if err != nil {
			return "", 0, err
		}
		if value, err := vault.Decrypt(name, encrypted); err == nil {
			return value, i, nil
		}
	}
	return "", 0, ErrUnreadable
}

// Reencrypt moves the secrets of a record from old keys to the first one. It returns how many it has moved, and how many it cannot read.
func (ks Keys) Reencrypt(r *record.Record) (moved, unreadable int, err error) {
	vault, err := ks[0].Vault(r.Job, r.Owner.ID)
	if err != nil {
		return 0, 0, err
	}
	for _, secrets := range []*map[string][]byte{&r.Owner.Secrets, &r.CanarySecrets} {
		*secrets = maps.Clone(*secrets)
		for name, encrypted := range *secrets {
			switch value, index, err := ks.Decrypt(r.Job, r.Owner.ID, name, encrypted); {
			case err != nil:
				unreadable++
			case index > 0:
				(*secrets)[name] = vault.Encrypt(name, value)
				moved++
			}
		}
	}
	return moved, unreadable, nil
}
