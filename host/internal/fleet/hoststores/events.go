package hoststores

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/journalkey"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/sandbox/journalcrypt"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/restores"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

// This file has what a restore, an import and a new key do to the host's own stores.

// readLists makes the shared lists write back what they have lost.
func readLists(ctx context.Context, s *feature.Site, _ restores.Gap) error {
	return s.Lists.Refresh(ctx)
}

func boardIn(b cas.ReadBucket) sharedlist.Place { return peers.NewPlace(membership.Options{Bucket: b}) }

func joinBoards(ctx context.Context, m feature.Move) error {
	return peers.Board.Import(ctx, boardIn(m.From(membership.Bucket)), boardIn(m.To(membership.Bucket)))
}

// joinPauses shares the pauses that a single host has kept in its file.
func joinPauses(ctx context.Context, m feature.Move) error {
	for _, data := range m.Data {
		file, err := worker.OpenPauses(filepath.Join(data, PausesFile))
		if err != nil {
			return err
		}
		moved := slices.DeleteFunc(file.Own(), func(p worker.Pause) bool { return p.Here }) // those were made in the cluster
		if err := peers.Board.Add(ctx, boardIn(m.To(membership.Bucket)), peers.State{Pauses: moved}); err != nil {
			return err
		}
	}
	return nil
}

func rekeyJournals(ctx context.Context, s *feature.Site, broker string, done *feature.Rekeyed) error {
	rewritten, unreadable, err := journalcrypt.Keys(journalkey.All(s.Config())).Rekey(ctx, s.Existing(broker, journal.BucketName), durableSecrets(s))
	done.JournalParts += rewritten
	done.Unreadable += unreadable
	return err
}

// durableSecrets returns the secrets of each durable handler that has some.
func durableSecrets(s *feature.Site) (all []map[string]string) {
	sources := []map[string]config.Handler{s.Config().Handlers}
	if s.Host != nil { // a trusted sidecar can have secrets too
		sources = append(sources, s.Host.Worker().Plugins.Handlers())
	}
	for _, handlers := range sources {
		for _, h := range handlers {
			if h.Durable != nil && len(h.Secrets) > 0 {
				all = append(all, h.Secrets)
			}
		}
	}
	return all
}
