package natsdriver_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

func TestFetchesAreBounded(t *testing.T) {
	o := drivers.QueueOptions{Name: "large", Create: true, FetchBytes: queuetest.FetchBytes, TempDir: t.TempDir()}
	queuetest.FetchesAreBounded(t, opened(t, natstest.Start(t), natsdriver.Options{}, o))
}

func TestDeadPagesAreBounded(t *testing.T) {
	o := drivers.QueueOptions{Name: "letters", Create: true, FetchBytes: queuetest.FetchBytes, TempDir: t.TempDir()}
	queuetest.DeadPagesAreBounded(t, opened(t, natstest.Start(t), natsdriver.Options{}, o), 256<<10)
}
