package status

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/guesthand/guesthand/host/internal/base/disk"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// FullDisk returns an error if the disk of the data directory, the ledger or an embedded broker is full.
func FullDisk(c *config.Config) error {
	dirs := []string{c.Data}
	if c.Ledger.Driver != "none" {
		dirs = append(dirs, filepath.Dir(c.Ledger.Path))
	}
	for _, name := range slices.Sorted(maps.Keys(c.Brokers)) {
		if dir := c.Brokers[name].Dir(); dir != "" {
			dirs = append(dirs, dir)
		}
	}
	for _, dir := range dirs {
		if err := disk.Full(dir); err != nil {
			return err
		}
	}
	return nil
}

// diskProblems reports a full disk, and a ledger that cannot write, for example because of a quota.
func (h *Host) diskProblems() []problems.Problem {
	const loss = "runs wait in memory, and are dropped when too many wait or the host stops"
	var text string
	c, trouble := h.Config(), ledger.TroubleOf(h.Ledger)
	switch full := FullDisk(c); {
	case full != nil && trouble.Err != nil:
		text = fmt.Sprintf("%v. The ledger cannot write: %s", full, loss)
	case full != nil:
		text = full.Error()
	case trouble.Err != nil:
		text = fmt.Sprintf("the ledger cannot write to %s: %v; check its disk, quota and permissions. Until then, %s", c.Ledger.Path, trouble.Err, loss)
	default:
		return nil
	}
	return []problems.Problem{problems.New(problems.Disk, "", "", text, trouble.Since)}
}
