package sqsdriver_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

func TestDeadPagesAreBounded(t *testing.T) {
	o := drivers.QueueOptions{Name: "letters", Lease: time.Hour, FetchBytes: queuetest.FetchBytes, TempDir: t.TempDir()}
	queuetest.DeadPagesAreBounded(t, queuetest.Open(t, newBench(t, setting{}).d, o), 256<<10)
}
