package brokerwatch

import (
	"context"
	"sync/atomic"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// selfStored is the driver of a broker whose files are on this host's disk.
type selfStored interface {
	Damage() []drivers.Fault
}

// damage knows what the files of a broker have lost.
type damage struct {
	found atomic.Pointer[[]drivers.Fault]
}

func (m *damage) look(ctx context.Context, h *feature.Host, broker string) error {
	d, err := h.Broker(ctx, broker)
	if files, ok := d.(selfStored); ok {
		m.found.Store(new(files.Damage()))
	}
	return err
}

func (m *damage) problems(broker string) (all []problems.Problem) {
	found := m.found.Load()
	if found == nil {
		return nil
	}
	for _, f := range *found {
		p := problems.New(problems.Damaged, "", "", "broker "+broker+": "+f.Text, f.Since)
		p.Past, p.Last = true, f.Since
		all = append(all, p)
	}
	return all
}
