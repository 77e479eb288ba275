package pgdriver_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

func TestFetchesAreBounded(t *testing.T) {
	o := drivers.QueueOptions{Name: "large", Create: true, FetchBytes: queuetest.FetchBytes, TempDir: t.TempDir()}
	queuetest.FetchesAreBounded(t, worker(t, pgtest.Shared(t), pgdriver.Options{}, o))
}

func TestDeadPagesAreBounded(t *testing.T) {
	o := drivers.QueueOptions{Name: "letters", Create: true, FetchBytes: queuetest.FetchBytes, TempDir: t.TempDir()}
	queuetest.DeadPagesAreBounded(t, worker(t, pgtest.Shared(t), pgdriver.Options{}, o), 256<<10)
}
