// Package usercache finds the folder in which commands keep what they have compiled.
package usercache

import (
	"os"
	"path/filepath"
)

// Dir returns a folder inside the user's cache, which GUESTHAND_CACHE can move. It returns "" if the user has no cache.
// The folder need not exist.
func Dir(name string) string {
	if root := os.Getenv("GUESTHAND_CACHE"); root != "" {
		return filepath.Join(root, name)
	}
	root, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(root, "guesthand", name)
}
