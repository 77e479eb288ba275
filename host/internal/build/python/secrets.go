package python

import (
	"bytes"
	"path"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/guesthand/guesthand/abi/guest"
)

// A module is copied to every host and into registries, so the project's secrets stay out of it.

var (
	envFile    = regexp.MustCompile(`(?i)^\.env(rc|[._-].*)?$|\.env$`)
	sampleFile = regexp.MustCompile(`(?i)[._-](example|sample|template|dist)$`)
	loginFile  = regexp.MustCompile(`(?i)^(\.(netrc|pgpass|pypirc|npmrc|git-credentials|htpasswd)|id_(rsa|dsa|ecdsa|ed25519)|` +
		`\.?(secrets?|credentials)(\.(json|toml|ya?ml|ini))?|.*\.(key|p12|pfx))$`)
	privateKey = regexp.MustCompile(`-----BEGIN [A-Z ]*PRIVATE KEY-----`)
)

func secretName(name string) bool {
	return (envFile.MatchString(name) || loginFile.MatchString(name)) && !sampleFile.MatchString(name)
}

// secret reports whether one of the project's data files seems to hold secrets.
func (b *builder) secret(m guest.PythonModule) bool {
	if m.Name != "" || path.IsAbs(m.File) { // code, or a file of an installed package
		return false
	}
	if target, err := filepath.EvalSymlinks(filepath.Join(b.dir, m.File)); err == nil && secretName(filepath.Base(target)) {
		return true
	}
	ofHost := m.File == "config.toml" && bytes.Contains(m.Source, []byte("brokers"))
	return ofHost || secretName(path.Base(m.File)) || privateKey.Match(m.Source)
}

// removeSecrets keeps only those that --include names one by one, and keys of a package whose code names them.
func (b *builder) removeSecrets() {
	remove := func(m guest.PythonModule, inPackage bool) bool {
		if !b.secret(m) {
			return false
		}
		name := path.Base(m.File)
		if slices.Contains(b.named, m.File) || (inPackage && !envFile.MatchString(name) && b.mentions(name)) {
			b.warnOnce(m.File + " seems to hold secrets, and whoever gets the module can read them; use the handler's secrets instead")
			return false
		}
		b.reportSecret(m.File)
		return true
	}
	b.modules = slices.DeleteFunc(b.modules, func(m guest.PythonModule) bool { return remove(m, true) })
	b.files = slices.DeleteFunc(b.files, func(m guest.PythonModule) bool {
		inPackage := func(kept guest.PythonModule) bool { return kept.File == m.File }
		return b.secret(m) && (slices.ContainsFunc(b.modules, inPackage) || remove(m, false))
	})
}

func (b *builder) reportSecret(file string) {
	b.obstacle(file+" stays out of the module, because it may hold secrets",
		"give the handler its values as config and secrets in config.toml")
}

func (b *builder) warnOnce(text string) {
	if !slices.Contains(b.warned, text) {
		b.warned = append(b.warned, text)
		b.log.Warn(text)
	}
}
