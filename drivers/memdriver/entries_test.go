package memdriver_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/memdriver"
)

func TestBareEntries(t *testing.T) {
	queuetest.BareEntries(t, queuetest.Open(t, open(t, memdriver.Options{}), drivers.QueueOptions{}))
}
