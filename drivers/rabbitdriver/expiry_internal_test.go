package rabbitdriver

import (
	"testing"
	"testing/synctest"
	"time"
)

// Each failed copy costs its message a delivery, so a queue that refuses copies must stay far below the default limit of 20.
func TestFailedCopiesAreRare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failures, tries := copyFailures{}, 0
		for end := time.Now().Add(36 * time.Hour); time.Now().Before(end); time.Sleep(takeEvery) {
			if !failures.rests("full") {
				failures.note("full", true)
				tries++
			}
		}
		if tries != 3 || failures.rests("other") {
			t.Errorf("%d tries in 36 hours, and another queue rests: %t; want 3 and false", tries, failures.rests("other"))
		}
		if failures.note("full", false); failures.rests("full") {
			t.Error("the queue still rests after a copy has succeeded")
		}
	})
}
