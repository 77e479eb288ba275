package cli

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/internal/base/filelock"
)

// A host listens on its socket only after it has opened its ledger and its brokers. A command that found no socket meanwhile
// would open them too, and meet half a ledger, or the embedded broker in use. So a starting host holds a lock, and commands wait for it.

// startWait bounds that wait. A host may wait much longer for a broker.
const startWait = 10 * time.Second

func startLock(data string) string { return filepath.Join(data, "starting.lock") }

// AnnounceStart makes commands wait for the host on a data directory, until started is called. started may be called twice.
func AnnounceStart(ctx context.Context, data string) (started func()) {
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	release, err := filelock.Acquire(ctx, startLock(data))
	if err != nil { // the host works without the lock, and has better words for a data directory that it cannot use
		return func() {}
	}
	return sync.OnceFunc(release)
}

// DialHost connects to the host on a data directory. If that host is just starting, DialHost waits for it.
func DialHost(ctx context.Context, data string) (*admin.Client, error) {
	if client, err := admin.DialSocket(ctx, SocketPath(data)); err == nil { // a second host may hold the lock
		return client, nil
	}
	if _, err := os.Stat(startLock(data)); err == nil {
		AnnounceStart(ctx, data)()
	}
	return admin.DialSocket(ctx, SocketPath(data))
}
