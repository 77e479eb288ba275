package record_test

import (
	"fmt"
	"testing"

	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

func TestMergeBringsBackLostVersions(t *testing.T) {
	deploy := func(r record.Record, n int) record.Record {
		r = r.Clone()
		r.Serve(r.Add(version(n)), now)
		return r
	}
	backup := served(2)
	trimmed := backup.Clone()
	trimmed.Versions = trimmed.Versions[1:]
	withCanary := deploy(backup, 8)
	beginCanary(&withCanary, version(7))
	withCanary.Canary.Against = 3
	removed, owned, file := backup.Clone(), backup.Clone(), backup.Clone()
	removed.Serving, removed.Owner.ID, owned.Owner.ID, file.UsesFile = 0, "owner", "next", true
	ofOwner := deploy(backup, 9)
	ofOwner.Versions[2].Owner = "owner"

	for name, tc := range map[string]struct {
		r, lost record.Record
		want    string // whether it has changed, then number=digest of each version, the serving one and the last number
	}{
		"nothing was lost":              {deploy(backup, 8), backup, "false 1=0 2=1 3=8 serves 3 of 3"},
		"a dropped version stays away":  {trimmed, backup, "false 2=1 serves 2 of 2"},
		"a later version was lost":      {backup, deploy(backup, 9), "true 1=0 3=9 2=1 serves 2 of 3"},
		"one number had two meanings":   {deploy(backup, 8), deploy(backup, 9), "true 1=0 2=1 4=9 5=8 serves 5 of 5"},
		"the same under another number": {deploy(deploy(backup, 8), 9), deploy(backup, 9), "true 1=0 2=1 6=8 4=9 serves 4 of 6"},
		"the canary follows":            {withCanary, deploy(deploy(backup, 9), 6), "true 1=0 2=1 6=8 5=9 7=6 8=7 serves 6 of 8, 8 against 6"},
		"the job was removed":           {removed, ofOwner, "true 1=0 2=1 serves 0 of 3"},
		"the job has another owner":     {owned, ofOwner, "true 1=0 2=1 serves 2 of 3"},
		"the job uses its file":         {file, deploy(backup, 9), "false 1=0 2=1 serves 2 of 2"},
		"the job has used its file":     {served(1), file, "false 1=0 serves 1 of 1"},
	} {
		r := tc.r.Clone()
		got := fmt.Sprint(r.Merge(tc.lost))
		for _, v := range r.Versions {
			got += fmt.Sprintf(" %d=%s", v.Number, v.Digest)
		}
		if got += fmt.Sprintf(" serves %d of %d", r.Serving, r.Last); r.Canary != nil {
			got += fmt.Sprintf(", %d against %d", r.Canary.Version, r.Canary.Against)
		}
		if got != tc.want {
			t.Errorf("%s: Merge() gave %q, want %q", name, got, tc.want)
		}
	}
}
