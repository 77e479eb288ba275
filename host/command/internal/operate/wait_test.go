package operate

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/command/internal/cli"
)

// After Ctrl-C, the command does not claim that the timeout has expired.
func TestStopWaiting(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancel(t.Context())
	stop()
	err := printFate(ctx, &cli.Globals{}, io.Discard, &waiter{}, "7", time.Minute)
	if code, _ := cli.Classify(err); code != cli.ExitUnreachable || !strings.Contains(err.Error(), "stopped waiting for message 7") {
		t.Errorf("status %d: %v", code, err)
	}
}
