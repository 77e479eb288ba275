package catalog

import (
	"context"
	"encoding/json"
	"errors"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// Census says what the store has under which keys.
type Census struct {
	Jobs []string // whose records can be read
	// OldRecords and OldSecrets have a key that only reads.
	OldRecords, OldSecrets int
	// Foreign counts the records and secrets that none of the keys can read, and Newer the records that only a newer host can.
	Foreign, Newer int
}

// Count reads all records in the store. It needs no Catalog, and writes nothing.
func Count(ctx context.Context, b cas.ReadBucket, keys seal.Keys) (Census, error) {
	return census(ctx, b, keys, false)
}

// Rekey is Count, but also rewrites the records and secrets of old keys. No revision changes, so a deploy that is under way goes on.
func Rekey(ctx context.Context, b cas.ReadBucket, keys seal.Keys) (Census, error) {
	return census(ctx, b, keys, true)
}

func census(ctx context.Context, b cas.ReadBucket, keys seal.Keys, rewrite bool) (all Census, err error) {
	c := &Catalog{o: Options{Bucket: b, Keys: keys}}
	var adding sync.Mutex
	work, ctx := errgroup.WithContext(ctx)
	work.SetLimit(readsAtOnce)
	for _, s := range allShards {
		work.Go(func() error {
			return cas.Retry(cas.Jitter(ctx), func() error {
				found, err := c.rekeyShard(ctx, s, rewrite)
				if err == nil {
					adding.Lock()
					defer adding.Unlock()
					all.add(found)
				}
				return err
			})
		})
	}
	err = work.Wait()
	return all, err
}

func (c *Census) add(more Census) {
	c.Jobs = append(c.Jobs, more.Jobs...)
	c.OldRecords += more.OldRecords
	c.OldSecrets += more.OldSecrets
	c.Foreign += more.Foreign
	c.Newer += more.Newer
}

func (c *Catalog) rekeyShard(ctx context.Context, s shard, rewrite bool) (found Census, err error) {
	v, err := c.fetch(ctx, s)
	switch {
	case err != nil:
		return found, err
	case stored.Check(s.key(), v.text, record.Format) != nil:
		return Census{Newer: 1}, nil
	case json.Unmarshal(v.text, v) != nil: // it is missing, or no key helps with it
		return found, nil
	}
	for job := range v.Records {
		one, err := c.rekeyRecord(v, job)
		if err != nil {
			return found, err
		}
		found.add(one)
	}
	if !rewrite || found.OldRecords+found.OldSecrets == 0 {
		return found, nil
	}
	return found, c.write(ctx, v)
}

// rekeyRecord replaces a record in v if it needs an old key.
func (c *Catalog) rekeyRecord(v *value, job string) (found Census, err error) {
	var r record.Record
	switch err := c.o.Keys.Open(nameOf(job), v.Records[job], &r); {
	case errors.As(err, new(*stored.NewerError)):
		return Census{Newer: 1}, nil
	case err != nil:
		return Census{Foreign: 1}, nil
	}
	found.Jobs = []string{job}
	if !c.o.Keys[0].HasSealed(nameOf(job), v.Records[job]) {
		found.OldRecords = 1
	}
	found.OldSecrets, found.Foreign, err = c.o.Keys.Reencrypt(&r)
	if err == nil && found.OldRecords+found.OldSecrets > 0 {
		r.Rekeys++
		v.Records[job], err = c.o.Keys[0].Seal(nameOf(job), r)
	}
	return found, err
}
