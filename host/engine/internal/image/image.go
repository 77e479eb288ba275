// Package image keeps a copy of a memory, and restores other memories to it by copying only the pages that were
// written. That needs Linux.
package image

import "os"

// osPage is the size of the system's memory pages in bytes. It divides a WebAssembly page.
var osPage = os.Getpagesize()

// Cost returns the memory that an image takes, in bytes. Its blank pages take none.
func (i *Image) Cost() uint64 { return uint64(i.kept) * uint64(osPage) }

// Size returns the size of the memory, in bytes.
func (i *Image) Size() uint64 { return i.size }
