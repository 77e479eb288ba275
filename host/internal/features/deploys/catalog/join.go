package catalog

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"

	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// Join gives one store the records of the jobs that only another one has, and makes the hosts read them. It needs no key.
func Join(ctx context.Context, from, to cas.ReadBucket) error {
	source, target := &Catalog{o: Options{Bucket: from}}, &Catalog{o: Options{Bucket: to}}
	for _, s := range allShards {
		moved, err := source.fetchRecords(ctx, s)
		if err == nil && len(moved.Records) > 0 {
			err = cas.Retry(cas.Jitter(ctx), func() error {
				present, err := target.fetchRecords(ctx, s)
				if err != nil {
					return err
				}
				all := maps.Clone(moved.Records)
				maps.Copy(all, present.Records)
				present.Records = all
				return target.write(ctx, present)
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *Catalog) fetchRecords(ctx context.Context, s shard) (*value, error) {
	v, err := c.fetch(ctx, s)
	if err != nil || v.text == nil {
		return v, err
	}
	name := "key " + s.key() + " of bucket " + BucketName
	if err := stored.Check(name, v.text, record.Format); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(v.text, v); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return v, nil
}
