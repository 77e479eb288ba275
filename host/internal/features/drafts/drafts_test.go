package drafts

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestOverlay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		is := func(err, want error) {
			t.Helper()
			if !errors.Is(err, want) {
				t.Fatalf("got %v, want %v", err, want)
			}
		}
		d, err := memdriver.Open(ctx, memdriver.Options{})
		is(err, nil)
		defer d.Close(ctx)
		stored, err := d.OpenBucket(ctx, drivers.BucketOptions{Name: "b"})
		is(err, nil)
		a, b := []byte("a"), []byte("b")
		is(stored.Put(ctx, a, []byte("old"), 0), nil)
		o := &overlay{stored: stored, quota: config.KV{MaxKeys: 1, MaxBytes: 10}, written: map[string]*written{}}
		has := func(bucket drivers.Bucket, key []byte, want string) {
			t.Helper()
			if value, _ := bucket.Get(ctx, key); string(value) != want {
				t.Fatalf("%s is %q, want %q", key, value, want)
			}
		}
		has(o, a, "old")
		is(o.Create(ctx, a, b, 0), drivers.ErrExists)
		is(o.Delete(ctx, a), nil)
		is(o.Delete(ctx, a), drivers.ErrNotFound)
		is(o.Create(ctx, a, []byte("new"), time.Second), nil)
		has(o, a, "new")
		is(o.Put(ctx, b, b, 0), drivers.ErrQuota)
		is(o.Put(ctx, a, make([]byte, 10), 0), drivers.ErrQuota)
		time.Sleep(2 * time.Second)
		has(o, a, "")
		has(stored, a, "old")
	})
}

func TestPlacesForDrafts(t *testing.T) {
	part, err := open(t.Context(), &feature.Site{})
	if err != nil {
		t.Fatal(err)
	}
	d := part.Value.(*Drafts)
	var leaves []func()
	admitted := ""
	for _, customer := range "aaabbccdde" {
		if _, leave, err := d.enter(string(customer), "basic", 1); err == nil {
			leaves, admitted = append(leaves, leave), admitted+string(customer)
		}
	}
	for _, leave := range leaves {
		leave()
	}
	if err := part.Close(t.Context()); admitted != "aabbccdd" || len(d.running)+len(d.plans) != 0 || err != nil {
		t.Errorf("admitted %s, then %v, %v", admitted, d.running, err)
	}
	if _, _, err := d.enter("a", "basic", 1); err == nil {
		t.Error("a closed host takes a draft")
	}
}

func TestGreedyPlansLeavePlacesForDrafts(t *testing.T) {
	part, err := open(t.Context(), &feature.Site{})
	if err != nil {
		t.Fatal(err)
	}
	d := part.Value.(*Drafts)
	got := map[string]int{}
	for _, plan := range []string{"free", "trial", "paid"} {
		for i := range maxInAll {
			turns, leave, err := d.enter(fmt.Sprint(plan, i), plan, 3)
			if err != nil {
				continue
			}
			defer leave()
			got[plan]++
			if !slices.Contains(turns, d.plans[plan].load) {
				t.Errorf("the drafts of the plan %s can take all compilations", plan)
			}
		}
	}
	if want := "map[free:6 paid:1 trial:1]"; fmt.Sprint(got) != want {
		t.Errorf("the plans have got the places %v, want %s", got, want)
	}
}
