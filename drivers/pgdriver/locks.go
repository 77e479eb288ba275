package pgdriver

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/drivers/internal/connect"
)

// A step that waits for the lock of a table blocks everybody behind it, the application's INSERT too. So it waits only
// briefly, lets the others pass, and tries again.
const (
	// sqlShortLockWait is longer than the default deadlock_timeout, after which the server cancels an autovacuum that has the lock.
	sqlShortLockWait = "SET LOCAL lock_timeout = '1200ms'"
	lockPause        = 2 * time.Second
	// lockPatience is how long a migration tries. A host that can work without the missing steps tries for optionalPatience.
	lockPatience     = 10 * time.Minute
	optionalPatience = 30 * time.Second

	lockNotAvailable = "55P03"
	deadlockDetected = "40P01"
)

// lockedOut reports whether a statement has failed because others hold a lock.
func lockedOut(err error) bool {
	return sqlstate(err) == lockNotAvailable || sqlstate(err) == deadlockDetected
}

// migratePatiently repeats a migration until it gets its locks, or o.patience is over.
func migratePatiently(ctx context.Context, conn *pgx.Conn, o Options) ([]Migration, error) {
	end := time.Now().Add(o.patience)
	for try := 1; ; try++ {
		done, err := migrate(ctx, conn, o)
		if !lockedOut(err) {
			return done, err
		}
		if time.Now().After(end) {
			return nil, fmt.Errorf("other sessions kept its tables locked for %s; "+
				"try again when long transactions, such as that of pg_dump, have ended: %w", o.patience, err)
		}
		if try == 1 {
			o.Logger.Warn("other sessions lock the tables of the schema, trying again to update it", slog.String("schema", o.Schema))
		}
		if !connect.Sleep(ctx, lockPause) {
			return nil, ctx.Err()
		}
	}
}
