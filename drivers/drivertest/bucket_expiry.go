package drivertest

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// These cases check that keys expire.

func bucketTTL(s *bucketSuite) {
	a, b := s.both(drivers.BucketOptions{})
	for _, ttl := range []time.Duration{50 * time.Millisecond, 2 * time.Second} {
		for _, how := range []string{"put", "create"} {
			key := fmt.Sprintf("%s %s", how, ttl)
			asked := time.Now()
			if how == "put" {
				s.put(a, key, "v", ttl)
			} else {
				s.create(a, key, "v", ttl)
			}
			if _, err := b.Get(s.ctx, []byte(key)); err != nil && time.Since(asked) < ttl-slack {
				s.Fatalf("%s: %v before its ttl was over", key, err)
			}
			queuetest.Eventually(s, key+" expires", func() bool {
				before := time.Since(asked)
				_, err := b.Get(s.ctx, []byte(key))
				if err != nil && !errors.Is(err, drivers.ErrNotFound) {
					s.Fatalf("%s: %v", key, err)
				}
				if err != nil && time.Since(asked) < ttl-slack {
					s.Fatalf("%s was gone after %s", key, before)
				}
				return err != nil
			})
			s.refused("delete of what has expired", b.Delete(s.ctx, []byte(key)), drivers.ErrNotFound)
			s.create(b, key, "again", 0)
			s.get(a, key, "again")
		}
	}
}

// bucketTTLReplaced: each write replaces the ttl.
func bucketTTLReplaced(s *bucketSuite) {
	b := s.bucket()
	const ttl = 300 * time.Millisecond
	s.put(b, "stays", "old", ttl)
	s.put(b, "stays", "new", 0)
	s.put(b, "longer", "old", ttl)
	s.put(b, "longer", "new", time.Hour)
	s.put(b, "goes", "old", 0)
	s.put(b, "goes", "new", ttl)
	queuetest.Eventually(s, "the value expires", func() bool {
		_, err := b.Get(s.ctx, []byte("goes"))
		return errors.Is(err, drivers.ErrNotFound)
	})
	time.Sleep(2 * time.Second) // longer than any broker rounds up
	s.get(b, "stays", "new")
	s.get(b, "longer", "new")
}

func bucketLongTTL(s *bucketSuite) {
	b := s.bucket()
	for _, ttl := range []time.Duration{400 * 24 * time.Hour, 80 * 365 * 24 * time.Hour, math.MaxInt64} {
		s.put(b, ttl.String(), "v", ttl)
		s.create(b, "c"+ttl.String(), "v", ttl)
		s.get(b, ttl.String(), "v")
		s.get(b, "c"+ttl.String(), "v")
	}
	s.put(b, "negative", "v", -time.Second) // means no ttl
	s.get(b, "negative", "v")
}
