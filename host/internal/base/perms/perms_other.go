//go:build !unix

package perms

import "os"

// PrivateDir creates a directory.
func PrivateDir(dir string) (wasWritable bool, err error) { return false, os.MkdirAll(dir, 0o700) }

// Replaceable never finds another user here.
func Replaceable(string) (dir, who string) { return "", "" }

// OthersRead never finds another user here.
func OthersRead(string) bool { return false }

// OtherWriters never finds another user here.
func OtherWriters(string, string) (string, error) { return "", nil }

// CheckSocket accepts every socket that exists.
func CheckSocket(path string) error {
	_, err := os.Stat(path)
	return err
}
