package drivertest

import (
	"errors"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

func bucketTimeLeft(s *bucketSuite) {
	a, b := s.both(drivers.BucketOptions{})
	e, ok := b.(drivers.Expirer)
	if !ok {
		s.Skip("the bucket does not implement drivers.Expirer")
	}
	for _, ttl := range []time.Duration{time.Hour, 400 * 24 * time.Hour, 0} {
		s.put(a, "key", "value", ttl)
		left, err := e.TimeLeft(s.ctx, []byte("key"))
		if err != nil || left > ttl+time.Minute || left < ttl-10*time.Minute || (ttl == 0 && left != 0) {
			s.Errorf("TimeLeft() = %v, %v, want about %v", left, err, ttl)
		}
	}
	if _, err := e.TimeLeft(s.ctx, []byte("missing")); !errors.Is(err, drivers.ErrNotFound) {
		s.Errorf("TimeLeft() of a missing key failed with %v, want ErrNotFound", err)
	}
}
