package natsdriver_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

func TestAccountNeedsSizes(t *testing.T) {
	t.Parallel()
	s := limitedAccount(t, "max_file: 8M, max_bytes_required: true")
	o := drivers.QueueOptions{Name: "q", Create: true, Fair: true}
	_, err := openURL(t, natsdriver.Options{URL: s.URL}).OpenQueue(t.Context(), o)
	if err == nil || !strings.Contains(err.Error(), "queue_size and store_size") {
		t.Errorf("without sizes: %v", err)
	}
	d, err := natsdriver.Kind.Open(t.Context(),
		drivers.Settings{"url": s.URL, "queue_size": "256KiB", "store_size": "1048576"}, drivers.OpenOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer closeAll(t, d)
	q := openQueue(t, d, o)
	queuetest.HasDepth(t, q, fillAccount(t, s)) // a full queue refuses messages, and drops none
	settle(t, q, bury(receive(t, q, 1)[0]))
	b, err := d.(drivers.KeyValue).OpenBucket(t.Context(), drivers.BucketOptions{Name: "b"})
	if err == nil {
		err = b.Put(t.Context(), []byte("k"), []byte("v"), 0)
	}
	if err != nil {
		t.Error(err)
	}
}

func TestAccountFindings(t *testing.T) {
	t.Parallel()
	for limits, fair := range map[string]bool{"max_streams: 3": false, "max_consumers: 1": true} {
		findings := opened(t, limitedAccount(t, limits), natsdriver.Options{}, drivers.QueueOptions{Fair: fair}).Info().Findings
		key, _, _ := strings.Cut(limits, ":")
		if !slices.ContainsFunc(findings, func(f drivers.Finding) bool { return f.Warning && strings.Contains(f.Text, key) }) {
			t.Errorf("%s: the findings are %v", limits, findings)
		}
	}
}

func TestSmallMaxPayload(t *testing.T) {
	t.Parallel()
	q := opened(t, natstest.StartWith(t, natstest.Options{Config: "max_payload: 16384"}), natsdriver.Options{},
		drivers.QueueOptions{})
	send(t, q, drivers.Message{Payload: make([]byte, 8<<10)})
	settle(t, q, bury(receive(t, q, 1)[0]))
}
