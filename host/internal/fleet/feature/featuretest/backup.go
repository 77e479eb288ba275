package featuretest

import (
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

// Backup copies the messages, dead letters and buckets of the broker "b". Each call of restore puts that copy back under the running
// hosts. They notice a restore only if one of them has raised the restore counter since the backup, which takes up to five seconds. The errors
// that they log then are expected.
func (s *Site) Backup() (restore func()) {
	s.T.Helper()
	b := checktest.Must(s.Broker.OpenBucket(s.T.Context(), drivers.BucketOptions{Name: membership.Bucket, Existing: true}))(s.T)
	s.ExpectError("the broker has lost data", "the store had ")
	return b.(interface{ BackupBroker() func() }).BackupBroker()
}
