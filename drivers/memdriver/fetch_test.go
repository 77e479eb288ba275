package memdriver_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/memdriver"
)

func TestDeadPagesAreBounded(t *testing.T) {
	o := drivers.QueueOptions{Name: "letters", Lease: time.Hour, FetchBytes: queuetest.FetchBytes, TempDir: t.TempDir()}
	queuetest.DeadPagesAreBounded(t, queuetest.Open(t, open(t, memdriver.Options{}), o), 256<<10)
}
