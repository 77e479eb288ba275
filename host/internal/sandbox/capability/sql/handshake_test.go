package sql

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

func (r *run) connectWith(query string) guest {
	r.t.Helper()
	c, err := r.dial("postgres://main?" + query)
	if err != nil {
		r.t.Fatal(err)
	}
	return guest{c, r.t}
}

func TestResetReturnsToTheHandshake(t *testing.T) {
	const (
		query  = "options=-csearch_path%3Dshop&timezone=Asia/Tokyo&application_name=mine"
		change = "SET search_path = other; SET TIME ZONE 'America/Lima'; SET application_name = other"
		look   = "SHOW search_path; SHOW timezone; SHOW application_name"
	)
	script := []string{"SELECT 1/0", look}
	for _, reset := range []string{"RESET search_path", "SET search_path TO DEFAULT", "RESET ALL", "RESET TIME ZONE", "SET TIME ZONE LOCAL",
		"SET LOCAL search_path = DEFAULT"} {
		script = append(script, change, reset+";"+look, look, change, "BEGIN", reset, look, "ROLLBACK;"+look)
	}
	inBothModes(t, 1, func(b *bench, transaction bool) {
		script := script
		if !transaction {
			script = append(script, "DISCARD ALL", look)
		}
		direct, err := pgx.Connect(b.Context(), b.server.URL+"&"+query)
		if err != nil {
			b.Fatal(err)
		}
		defer direct.Close(b.Context())
		if got, want := transcript(b.start(transaction).connectWith(query).Conn, script), transcript(direct, script); got != want {
			b.Errorf("the guest has seen\n%swant\n%s", got, want)
		}
	})
}

func TestGreetingIsTrue(t *testing.T) {
	inBothModes(t, 1, func(b *bench, transaction bool) {
		for _, tt := range []struct{ pool, grant, want string }{
			{"&timezone=Europe/Berlin", "&timezone=Europe/Berlin", "Europe/Berlin ISO, MDY"},
			{"&options=-cTimeZone%3DAsia/Tokyo&datestyle=dmy", "&options=-cTimeZone%3DAsia/Tokyo&datestyle=dmy", "Asia/Tokyo ISO, DMY"},
			{"&timezone=Europe/Berlin", "", "UTC ISO, MDY"}, // after a reload
		} {
			b.db = reopened(b, tt.pool)
			grant := grantFor(transaction)
			maps.Copy(grant, inherited(drivers.Settings{"url": b.server.URL + tt.grant}))
			r := b.enter(capability.Visit{Grant: grant})
			g := r.connect()
			for range 2 {
				told := g.PgConn().ParameterStatus("TimeZone") + " " + g.PgConn().ParameterStatus("DateStyle")
				if is := g.value("SHOW timezone") + " " + g.value("SHOW datestyle"); told != tt.want || is != tt.want {
					b.Errorf("the driver was told %s, and the session has %s; want %s", told, is, tt.want)
				}
			}
			r.succeed()
		}
	})
}

func TestZoneIsSetWhileStarting(t *testing.T) {
	inBothModes(t, 1, func(b *bench, transaction bool) {
		r := b.start(transaction)
		for _, text := range []string{"SET TIME ZONE 'Asia/Tokyo'", "SELECT set_config('TimeZone', 'Asia/Tokyo', false)"} {
			r.starting = true
			g := r.connect()
			g.do(text)
			r.starting = false
			if got := g.value("SHOW timezone"); got != "Asia/Tokyo" {
				b.Errorf("after %s the zone is %s", text, got)
			}
		}
	})
}

func TestSettingsOfTheDatabase(t *testing.T) {
	inBothModes(t, 1, func(b *bench, transaction bool) {
		for _, style := range []string{"ISO, DMY", "German, DMY"} {
			b.server.Exec(fmt.Sprintf("ALTER DATABASE %[1]s SET datestyle = '%[2]s'; ALTER DATABASE %[1]s SET timezone = 'Europe/Berlin'",
				b.outside("SELECT quote_ident(current_database())"), style))
			b.db.pool.Close()
			r := b.start(transaction)
			if got := r.connect().value("SELECT '03/04/2026'::timestamptz::text"); got != "2026-04-03 00:00:00+00" {
				b.Errorf("with %s, 03/04/2026 is %s", style, got)
			}
			r.succeed()
		}
		for more, warns := range map[string]bool{"": true, "&timezone=UTC": false} {
			found, err := reopened(b, more).Check(b.Context(), transaction)
			if text := fmt.Sprint(found); err != nil || !strings.Contains(text, "DMY") || strings.Contains(text, "Europe/Berlin") != warns {
				b.Errorf("with %q, Check() = %s, %v", more, text, err)
			}
		}
	})
}
