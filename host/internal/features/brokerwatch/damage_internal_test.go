package brokerwatch

import (
	"context"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

type damaged struct {
	drivers.Driver
	faults []drivers.Fault
}

func (d damaged) Damage() []drivers.Fault { return d.faults }

func TestDamageIsAPage(t *testing.T) {
	var m damage
	checktest.Equal(t, "the problems before the first look", len(m.problems("b")), 0)
	at := time.Unix(1000, 0)
	d := damaged{faults: []drivers.Fault{{Text: "1.blk is damaged", Since: at}}}
	h := &feature.Host{Broker: func(context.Context, string) (drivers.Driver, error) { return d, nil }}
	checktest.OK(t, "look()", m.look(t.Context(), h, "b"))
	got := m.problems("b")
	if len(got) != 1 || got[0].Severity != problems.Page || got[0].Text != "broker b: 1.blk is damaged" || !got[0].Past || !got[0].Last.Equal(at) {
		t.Errorf("problems() = %+v, want a page that names the file and can be acknowledged", got)
	}
}
