// Package settings has settings, and checks of them, that several drivers share.
package settings

import (
	"errors"
	"fmt"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/connect"
)

// Login refuses a user without a password, and a password without a user.
func Login(s drivers.Settings) (key string, err error) {
	switch user, password := s.Text("user") != "", s.Text("password") != ""; {
	case user && !password:
		return "user", errors.New(`needs a password; add password = "env:NAME"`)
	case password && !user:
		return "password", errors.New(`needs a user; add user = "NAME"`)
	}
	return "", nil
}

// WithTLS adds the settings for the files of TLS to those of a driver.
func WithTLS(own []drivers.Setting) []drivers.Setting {
	return append(own,
		drivers.Setting{Name: "ca", Form: drivers.Path, Example: "ca.pem"},
		drivers.Setting{Name: "cert", Form: drivers.Path, Example: "client.pem"},
		drivers.Setting{Name: "key", Form: drivers.Path, Example: "client.key"})
}

// TLSFiles returns the values of the settings that WithTLS adds.
func TLSFiles(s drivers.Settings) connect.TLSFiles {
	return connect.TLSFiles{CA: s.Text("ca"), Cert: s.Text("cert"), Key: s.Text("key")}
}

// CheckTLS refuses a certificate without a key, and a key without a certificate. Unless scheme is "", it also refuses the files
// if a URL has another scheme, because that connection would not be encrypted.
func CheckTLS(s drivers.Settings, scheme string) (key string, err error) {
	f := TLSFiles(s)
	switch {
	case f.Cert != "" && f.Key == "":
		return "cert", errors.New("needs the file with its private key; add key")
	case f.Cert == "" && f.Key != "":
		return "key", errors.New("needs the file with its certificate; add cert")
	case f == connect.TLSFiles{} || scheme == "":
		return "", nil
	}
	for server := range strings.SplitSeq(s.Text("url"), ",") {
		if written, _, found := strings.Cut(strings.TrimSpace(server), "://"); found && !strings.EqualFold(written, scheme) {
			return "url", fmt.Errorf("does not use TLS, so ca, cert and key have no effect; begin it with %s://", scheme)
		}
	}
	return "", nil
}

// Replies returns the setting for prefixes of reply addresses that producers may use in addition to inboxes.
func Replies() drivers.Setting {
	return drivers.Setting{Name: "replies", Form: drivers.List, Example: "answers.", Check: func(s string) error {
		if s == "" || strings.HasPrefix(s, "$") || strings.HasPrefix(s, "guesthand.") || strings.ContainsAny(s, "*> ") {
			return errors.New(`is not a prefix for reply addresses; write one without wildcards, such as "answers."`)
		}
		return nil
	}}
}
