// Package config reads the configuration file and the sidecars of plug-ins. It reports every unknown key, wrong
// type and bad value at once, each as an Issue with file, line, key and a remedy. It opens no connections. Each
// driver describes its own settings (drivers.Kind).
package config

import (
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features"
)

const (
	// EnvFile is the environment variable that names the configuration file if no flag does.
	EnvFile = config.EnvFile
	// DotEnv is the name of a file with values for variables that the environment lacks.
	DotEnv = config.DotEnv
	// AnyCustomer is the Customer of a token that deploys for all customers.
	AnyCustomer = config.AnyCustomer
)

// ErrNoFile means that no file was named and ./config.toml does not exist.
var ErrNoFile = config.ErrNoFile

// Find returns the name of the configuration file: flag, else $GUESTHAND_CONFIG, else ./config.toml. It returns
// an error if the file does not exist.
func Find(flag string) (file string, err error) { return config.Find(flag) }

// Load reads a configuration file. For "" it returns Defaults. Mistakes in the file are an *Error.
// Variables come from the environment, else from a DotEnv file in one of envDirs, else from the one beside the file.
func Load(file string, kinds []*drivers.Kind, envDirs ...string) (*Config, error) {
	return config.Load(file, kinds, features.All.Settings(), envDirs...)
}

// LoadOffline is Load for a machine that lacks what the host has. It reads no secret: the result has placeholders. A variable,
// certificate or folder that is missing is listed in Unchecked, and is not a mistake. A host must not run on the result.
func LoadOffline(file string, kinds []*drivers.Kind, envDirs ...string) (*Config, error) {
	return config.LoadOffline(file, kinds, features.All.Settings(), envDirs...)
}

// Parse reads a configuration from data. file is its name in issues. Relative paths start in the file's
// directory. kinds are the known drivers; error texts suggest the first one. The error is an *Error with all
// mistakes.
func Parse(file string, data []byte, getenv func(string) (string, bool), kinds []*drivers.Kind) (*Config, error) {
	return config.Parse(file, data, getenv, kinds, features.All.Settings()...)
}

// Defaults returns the configuration without a file: no brokers, no queues, and the default of every other key.
// Relative paths start in the working directory.
func Defaults() *Config { return config.Defaults(features.All.Settings()...) }

// DefaultHTTP returns the defaults of an http table. They allow no server.
func DefaultHTTP() HTTP { return config.DefaultHTTP() }

// DefaultRecord returns the defaults of a record table. They record nothing.
func DefaultRecord() *Record { return config.DefaultRecord() }

// DataDir returns the data directory of a configuration file and ignores the rest of the file. So a command
// finds a running host even if it lacks the host's secrets or the file has a mistake.
func DataDir(file string) (string, error) { return config.DataDir(file) }

// ParseSidecar reads a sidecar. The file's name is the job's. Keys that only config.toml may set are issues.
// If the sidecar is not trusted, so are keys that grant access, and it cannot use environment variables.
func ParseSidecar(file string, data []byte, trusted bool) (*Sidecar, error) {
	return config.ParseSidecar(file, data, trusted)
}

// Diff returns the keys that differ between two configurations. applies can change while the host runs,
// needsRestart cannot.
func Diff(old, new *Config) (applies, needsRestart []string) { return config.Diff(old, new) }

// Schema returns a JSON Schema of the configuration file, for editors. kinds are the known drivers. The schema has the keys, their
// types and their descriptions. Only Load finds every mistake.
func Schema(kinds []*drivers.Kind) ([]byte, error) {
	return config.Schema(kinds, features.All.Settings())
}

// SidecarSchema is Schema for a sidecar. It has the keys of all sidecars, including trusted ones and those within a plan.
func SidecarSchema() ([]byte, error) { return config.SidecarSchema() }

// Getenv returns a variable from the environment, else from the first DotEnv file in dirs that has it, else "".
func Getenv(name string, dirs ...string) (string, error) { return config.Getenv(name, dirs...) }

// ValidJob reports whether a job may have this name.
func ValidJob(name string) bool { return config.ValidJob(name) }

// CheckCustomer returns an error if a handler cannot belong to a customer of this name. The error continues a sentence that
// begins with the name.
func CheckCustomer(name string) error { return config.CheckCustomer(name) }

// Nearest returns the name that was probably meant by written, or "" if none is similar.
func Nearest(written string, names []string) string { return config.Nearest(written, names) }

// ParseDuration reads numbers with units from ns to w, such as "5m", "5 min", "1.5h" or "1d12h", or an integer alone,
// which means seconds. The result may be zero or negative.
func ParseDuration(s string) (time.Duration, error) { return config.ParseDuration(s) }

// FormatDuration prints a duration in the largest unit that fits exactly, such as 1d, 90s or 1500ms.
// ParseDuration reads the result.
func FormatDuration(d time.Duration) string { return config.FormatDuration(d) }

// ParseSize reads an integer of bytes, or a number with a unit, such as "10MB" or "1.5GiB". kB, MB, GB and TB are powers
// of 1000. KiB, MiB, GiB and TiB are powers of 1024.
func ParseSize(s string) (uint64, error) { return config.ParseSize(s) }

// FormatSize prints a size in the largest unit that fits exactly. ParseSize reads the result.
func FormatSize(n uint64) string { return config.FormatSize(n) }
