package guesthand

import (
	"errors"
	"fmt"
	"math"
	"strconv"
)

// Progress reports how far the run is, for the API, `guesthand send --wait` and the dashboard. fraction goes from 0 to 1,
// and is negative if it is not known. The host keeps 256 bytes of the text.
func Progress(fraction float64, text string) error {
	fraction = math.Round(fraction*1e6) / 1e6 // a sum of parts may be a little over 1
	if fraction > 1 || math.IsNaN(fraction) {
		return fmt.Errorf("progress: the fraction must be from 0 to 1, and is %v", fraction)
	}
	target := ""
	if fraction >= 0 {
		target = strconv.FormatFloat(fraction, 'f', -1, 64)
	}
	if _, err := Call("run_progress", target, []byte(text), 0); !errors.Is(err, ErrMalformed) { // older hosts lack the call
		return err
	}
	return nil
}
