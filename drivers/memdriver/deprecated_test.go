package memdriver

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

func TestLeaseOfDriver(t *testing.T) {
	for _, tt := range []struct{ driver, queue, want time.Duration }{
		{0, 0, 30 * time.Second}, {time.Minute, 0, time.Minute}, {time.Minute, time.Hour, time.Hour},
	} {
		d, err := Open(t.Context(), Options{Lease: tt.driver})
		if err != nil {
			t.Fatal(err)
		}
		q, err := d.OpenQueue(t.Context(), drivers.QueueOptions{Name: "q", Lease: tt.queue})
		if err != nil {
			t.Fatal(err)
		}
		if got := q.Info().Lease; got != tt.want {
			t.Errorf("%+v: the lease is %s", tt, got)
		}
		if err := d.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

func TestOptionsValidate(t *testing.T) {
	for o, valid := range map[Options]bool{{}: true, {Lease: 1, DeadMax: 1}: true, {Lease: -1}: false, {MaxBytes: -1}: false} {
		if err := o.Validate(); (err == nil) != valid {
			t.Errorf("%+v: %v", o, err)
		}
	}
}
