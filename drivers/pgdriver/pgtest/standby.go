package pgtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// StartPair runs a primary and its synchronous standby until the test ends. url names both.
func StartPair(t testing.TB) (primary, standby *Server, url string) {
	t.Helper()
	if bin := find(t); !isFile(filepath.Join(bin, "pg_basebackup")) {
		t.Skipf("a standby needs pg_basebackup, which is not in %s", bin)
	}
	primary, standby = Start(t), Start(t)
	standby.Follow(primary)
	return primary, standby, strings.Replace(primary.URL, primary.Addr, standby.Addr+","+primary.Addr, 1)
}

// Follow deletes the server's data and makes it the synchronous standby of primary.
func (s *Server) Follow(primary *Server) {
	s.t.Helper()
	s.Kill()
	if err := os.RemoveAll(s.data); err != nil {
		s.t.Fatal(err)
	}
	backup := s.program("pg_basebackup", "-D", s.data, "-d", primary.URL, "--write-recovery-conf", "--no-sync",
		"--checkpoint=fast")
	if output, err := backup.CombinedOutput(); err != nil {
		s.t.Fatalf("pg_basebackup: %v\n%s", err, output)
	}
	s.up()
	primary.Exec("ALTER SYSTEM SET synchronous_standby_names = '*'")
	primary.Exec("SELECT pg_reload_conf()")
	primary.Exec(`DO $$ DECLARE written pg_lsn := pg_current_wal_flush_lsn(); BEGIN
	WHILE NOT EXISTS (SELECT FROM pg_stat_replication WHERE sync_state = 'sync' AND flush_lsn >= written) LOOP
		PERFORM pg_sleep(0.02), pg_stat_clear_snapshot();
	END LOOP;
END $$`)
	primary.Exec("CHECKPOINT") // commits wait for the standby only after the checkpointer has read the setting
}

// Promote tells a standby to become the primary. It then confirms commits alone until another server follows it.
func (s *Server) Promote() {
	s.t.Helper()
	s.Exec("SELECT pg_promote(wait => false)") // a statement that waits can block the end of the recovery
}

// Freeze suspends the server's processes until they are killed. Its connections stay open, as those of a machine that
// has lost its power.
func (s *Server) Freeze() {
	s.owned()
	s.mu.Lock()
	defer s.mu.Unlock()
	suspend(s.cmd.Process.Pid)
	for _, pid := range children(s.cmd.Process.Pid) {
		suspend(pid)
	}
}
