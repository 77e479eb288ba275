package rabbitdriver_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/rabbitdriver"
)

func TestFetchesAreBounded(t *testing.T) {
	o := drivers.QueueOptions{Name: "large", Create: true, FetchBytes: queuetest.FetchBytes, TempDir: t.TempDir()}
	queuetest.FetchesAreBounded(t, openQueue(t, opened(t, plain.get(t).URL, rabbitdriver.Options{}), o))
}

func TestDeadPagesAreBounded(t *testing.T) {
	o := drivers.QueueOptions{Name: "letters", Create: true, FetchBytes: queuetest.FetchBytes, TempDir: t.TempDir()}
	queuetest.DeadPagesAreBounded(t, openQueue(t, opened(t, plain.get(t).URL, rabbitdriver.Options{}), o), 256<<10)
}
