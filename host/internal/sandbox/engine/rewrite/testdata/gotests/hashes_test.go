package quick

import (
	"crypto"
	_ "crypto/md5"
	_ "crypto/sha1"
	_ "crypto/sha256"
	_ "crypto/sha512"
	"flag"
	"fmt"
	"strings"
	"testing"
)

func TestMain(m *testing.M) {
	if err := flag.Set("test.short", "true"); err != nil {
		panic(err)
	}
	m.Run()
}

// TestHashes prints sums that the host's test compares with its own.
func TestHashes(*testing.T) {
	for which := crypto.MD5; which <= crypto.SHA512; which++ {
		h := which.New()
		for _, n := range []int{0, 1, 21, 43, 100_000} {
			fmt.Fprint(h, strings.Repeat("abc", n))
		}
		fmt.Printf("%s %x\n", which, h.Sum(nil))
	}
}

// growStackIter is what the runtime's tests of defer need from another file: n nested calls, so that the stack moves.
func growStackIter(p *int, n int) {
	var frame [128]int
	if n > 0 {
		growStackIter(&frame[n%len(frame)], n-1)
	}
	*p = frame[n%len(frame)] + 1
}
