// Package perms is kept only for compatibility. Package host/internal/base/perms documents its names.
package perms

import "github.com/guesthand/guesthand/host/internal/base/perms"

type ForeignError = perms.ForeignError

func PrivateDir(dir string) (wasWritable bool, err error) { return perms.PrivateDir(dir) }

func Replaceable(path string) (dir, who string) { return perms.Replaceable(path) }

func OthersRead(path string) bool { return perms.OthersRead(path) }

func OtherWriters(path, than string) (string, error) { return perms.OtherWriters(path, than) }

func CheckSocket(path string) error { return perms.CheckSocket(path) }
