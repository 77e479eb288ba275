package plugindir

import (
	"hash/maphash"

	"github.com/guesthand/guesthand/host/internal/base/memo"
)

// digests recognizes modules whose SHA-256 this process knows, many times faster than it could compute that again. The engine finds
// compiled code by the digest, also for other jobs. So the bytes must be checked: a write through a mapping may not change a file's time.
type digests struct {
	sums memo.Map[string, uint64]
}

// sumSeed is secret, so the author of a module cannot make another one with the same sum.
var sumSeed = maphash.MakeSeed()

// note remembers a module that is known to have the digest.
func (k *digests) note(module []byte, digest string) {
	k.sums.Set(digest, maphash.Bytes(sumSeed, module))
}

// match reports whether a module has the digest.
func (k *digests) match(module []byte, digest string) bool {
	sum := maphash.Bytes(sumSeed, module)
	if proved, known := k.sums.Get(digest); known && proved == sum {
		return true
	}
	if digestOf(module) != digest {
		return false
	}
	k.sums.Set(digest, sum)
	return true
}
