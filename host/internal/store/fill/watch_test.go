package fill_test

import (
	"context"
	"errors"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/fill"
)

func TestAWatchedBucketCountsOnlyWhatItsQuotaRefuses(t *testing.T) {
	ctx := t.Context()
	d, err := memdriver.Open(ctx, memdriver.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close(context.Background())
	opened, err := d.OpenBucket(ctx, drivers.BucketOptions{Name: "small", MaxBytes: 100})
	if err != nil {
		t.Fatal(err)
	}
	var board fill.Board
	b := board.Add(fill.Store{Name: "small", Measure: opened.(drivers.Sizer).Size}).Watch(opened.(cas.ReadBucket))
	key, large := []byte("k"), make([]byte, 200)
	got := []error{b.Create(ctx, key, key, 0), b.Create(ctx, key, key, 0),
		b.Put(ctx, key, large, 0), b.Replace(ctx, key, key, large, 0), b.Create(ctx, []byte("other"), large, 0)}
	for i, want := range []error{nil, drivers.ErrExists, drivers.ErrQuota, drivers.ErrQuota, drivers.ErrQuota} {
		if !errors.Is(got[i], want) {
			t.Errorf("write %d = %v, want %v", i, got[i], want)
		}
	}
	shows(t, &board, "refused_total", "small=3")
}

func TestAStoreReportsThroughItsProbe(t *testing.T) {
	var board fill.Board
	p := board.Probe(fill.Store{Name: "disk"})
	p.Set(25, 100)
	p.Dropped(2)
	shows(t, &board, "fill_ratio", "disk=0.25")
	shows(t, &board, "dropped_total", "disk=2")
}
