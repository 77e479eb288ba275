package loopbacktest

import (
	"os"
	"path/filepath"
)

// leaveUserCache gives the commands of this process and its children a cache of compiled modules that only tests use.
// Otherwise a test could pass because the user has compiled a module before. GUESTHAND_TEST_CACHE names the folder.
func leaveUserCache() error {
	if os.Getenv(Record) != "" { // a child keeps what its test has chosen
		return nil
	}
	dir := os.Getenv("GUESTHAND_TEST_CACHE")
	if dir == "" {
		root, err := os.UserCacheDir()
		if err != nil {
			return err
		}
		dir = filepath.Join(root, "guesthand-test", "cache")
	}
	return os.Setenv("GUESTHAND_CACHE", dir)
}
