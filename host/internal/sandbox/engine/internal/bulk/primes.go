package bulk

import (
	"fmt"
	"math/big"
)

// A test cannot be interrupted. With these bounds it takes about a quarter of a second.
const (
	maxPrimeBits   = 4096
	maxPrimeRounds = 8
)

// isPrime runs the Baillie-PSW test, and some more rounds of Miller-Rabin.
func isPrime(_ *Worker, a []arg, number []byte) ([]byte, error) {
	if len(number) > maxPrimeBits/8 || a[0].n > maxPrimeRounds {
		return nil, fmt.Errorf("a test for a prime takes at most %d bits and %d rounds", maxPrimeBits, maxPrimeRounds)
	}
	if new(big.Int).SetBytes(number).ProbablyPrime(a[0].n) {
		return []byte{1}, nil
	}
	return []byte{0}, nil
}
