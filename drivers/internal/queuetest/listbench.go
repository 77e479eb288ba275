package queuetest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// BenchListKeys is each driver's BenchmarkListKeys. It reports the time to list 100 keys by their prefix in a bucket of a
// thousand keys and in one of a million, and fails if the ratio contradicts Caps.SeeksPrefix. Run it with -benchtime 1x.
//
// fill stores the keys 1 to n, as decimal numbers, with the broker's own client. If fill is nil, the driver stores them.
func BenchListKeys(b *testing.B, kv drivers.KeyValue, caps drivers.Caps, fill func(bucket string, n int)) {
	const prefix, wanted = "5-", 100 // in the order of keys, the prefix is in the middle
	measure := func(name string, size int) (ms float64, pages int) {
		bucket, err := kv.OpenBucket(b.Context(), drivers.BucketOptions{Name: name})
		if err != nil {
			b.Fatal(err)
		}
		if fill != nil {
			fill(name, size-wanted)
		} else {
			PutKeys(b, bucket, countedKeys("", size-wanted)...)
		}
		PutKeys(b, bucket, countedKeys(prefix, wanted)...)
		var times []float64
		for start := time.Now(); len(times) < 21 && time.Since(start) < 5*time.Second; {
			began := time.Now()
			pages = 0
			if got := ListKeys(b, bucket.(drivers.KeyLister), prefix, "", 0, func() { pages++ }); len(got) != wanted {
				b.Fatalf("the listing has %d keys, want %d", len(got), wanted)
			}
			times = append(times, time.Since(began).Seconds()*1000)
		}
		slices.Sort(times)
		return times[len(times)/2], pages
	}
	small, _ := measure("small", 1000)
	large, pages := measure("large", 1_000_000)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(small, "ms/small")
	b.ReportMetric(large, "ms/large")
	b.ReportMetric(large/small, "large/small")
	b.ReportMetric(float64(pages), "pages/large")
	if (large < 10*small) != caps.SeeksPrefix {
		b.Errorf("the listing took %.2f ms in the small bucket and %.2f ms in the large one, but Caps.SeeksPrefix is %t",
			small, large, caps.SeeksPrefix)
	}
}

func countedKeys(prefix string, n int) []string {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = fmt.Sprint(prefix, i+1)
	}
	return keys
}
