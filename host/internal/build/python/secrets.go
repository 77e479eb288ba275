package python

import (
	"bytes"
	"path"
	"path/filepath"
	"slices"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// A module is copied to every host and into registries, so this file keeps the project's secrets out of the module.

var (
	envFile    = lazy.Regexp(`(?i)^\.env(rc|[._-].*)?$|\.env$`)
	sampleFile = lazy.Regexp(`(?i)[._-](example|sample|template|dist)$`)
	loginFile  = lazy.Regexp(`(?i)^(\.(netrc|pgpass|pypirc|npmrc|git-credentials|htpasswd)|id_(rsa|dsa|ecdsa|ed25519)|` +
		`\.?(secrets?|credentials)(\.(json|toml|ya?ml|ini))?|.*\.(key|p12|pfx))$`)
	privateKey = lazy.Regexp(`-----BEGIN [A-Z ]*PRIVATE KEY-----`)
)

func secretName(name string) bool {
	return (envFile.MatchString(name) || loginFile.MatchString(name)) && !sampleFile.MatchString(name)
}

// secret reports whether one of the project's data files seems to hold secrets.
func (f *projectFiles) secret(m guest.PythonModule) bool {
	if m.Name != "" || path.IsAbs(m.File) { // Python code, or a file of an installed package
		return false
	}
	if target, err := filepath.EvalSymlinks(filepath.Join(f.path.dir, m.File)); err == nil && secretName(filepath.Base(target)) {
		return true
	}
	ofHost := m.File == "config.toml" && bytes.Contains(m.Source, []byte("brokers"))
	return ofHost || secretName(path.Base(m.File)) || privateKey.Match(m.Source)
}

// removeSecrets removes the files that seem to hold secrets from the gathered data files and from modules, and returns the
// remaining modules. A file stays, with a warning, if --include names that very file, or if it is a key inside one of the
// author's packages and the code names it.
func (f *projectFiles) removeSecrets(modules []guest.PythonModule, authored authorSources) []guest.PythonModule {
	remove := func(m guest.PythonModule, inPackage bool) bool {
		if !f.secret(m) {
			return false
		}
		name := path.Base(m.File)
		if slices.Contains(f.named, m.File) || (inPackage && !envFile.MatchString(name) && authored.mentions(name)) {
			f.notices.warnOnce(m.File + " seems to hold secrets, and whoever gets the module can read them; use the handler's secrets instead")
			return false
		}
		f.reportSecret(m.File)
		return true
	}
	modules = slices.DeleteFunc(modules, func(m guest.PythonModule) bool { return remove(m, true) })
	f.files = slices.DeleteFunc(f.files, func(m guest.PythonModule) bool {
		inPackage := func(kept guest.PythonModule) bool { return kept.File == m.File }
		return f.secret(m) && (slices.ContainsFunc(modules, inPackage) || remove(m, false))
	})
	return modules
}

func (f *projectFiles) reportSecret(file string) {
	f.notices.obstacle(file+" stays out of the module, because it may hold secrets",
		"give the handler its values as config and secrets in config.toml")
}
