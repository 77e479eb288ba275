//go:build !unix

package folders

import "io/fs"

// SystemMask is the host's umask. This system has none, so guests see the usual value.
var SystemMask fs.FileMode = 0o022
