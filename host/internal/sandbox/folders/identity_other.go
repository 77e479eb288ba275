//go:build !unix

package folders

import (
	"hash/maphash"
	"io/fs"
)

var seed = maphash.MakeSeed()

// Identity returns the numbers by which programs tell files apart, and the number of the file's names.
func Identity(_ fs.FileInfo, path string) (device, inode, links uint64) {
	return 2, maphash.String(seed, path), 1
}
