// Package pgtest is kept only for compatibility: it is public, but it only serves the tests of this repository.
//
// The package runs private PostgreSQL servers for tests, which can kill them.
package pgtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/guesthand/guesthand/drivers/internal/servertest"
)

// Binaries is the environment variable that names the directory with initdb and postgres.
// `make test` sets it.
const Binaries = "GUESTHAND_TEST_POSTGRES"

const upWait = 60 * time.Second

// Server is a PostgreSQL server on a loopback port, with its own data directory.
type Server struct {
	// Addr is host:port. URL names the superuser and the test's own database. Neither changes with a restart.
	Addr, URL string

	t        testing.TB
	bin      string
	data     string
	args     []string
	database string
	shared   bool // other tests use it too, so it must not be stopped

	mu     sync.Mutex
	cmd    *exec.Cmd     // nil if it is not running
	ended  chan struct{} // closed when cmd has ended
	output *bytes.Buffer
}

// Start runs a server until the test ends, with settings such as "autovacuum=off". fsync is off: killing the server
// loses nothing, but a crash of the machine would. The test is skipped if PostgreSQL is not installed.
func Start(t testing.TB, settings ...string) *Server {
	t.Helper()
	return startOwn(t, find(t), settings)
}

// StartVersion is Start for a major version. The test is skipped unless the variable Binaries, with _VERSION at its end,
// names the directory of that version.
func StartVersion(t testing.TB, version int, settings ...string) *Server {
	t.Helper()
	variable := fmt.Sprintf("%s_%d", Binaries, version)
	bin := os.Getenv(variable)
	if bin == "" {
		t.Skipf("no PostgreSQL %d in $%s; `make test-all` takes it from Debian, or from conda-forge with micromamba", version, variable)
	}
	return startOwn(t, bin, settings)
}

func startOwn(t testing.TB, bin string, settings []string) *Server {
	t.Helper()
	dir, err := os.MkdirTemp("", "pgtest-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	s := start(t, bin, dir, settings)
	t.Cleanup(s.Kill)
	return s
}

// start runs a server in dir, which the caller removes, until it is killed.
func start(t testing.TB, bin, dir string, settings []string) *Server {
	t.Helper()
	s := &Server{t: t, bin: bin, data: filepath.Join(dir, "data"), database: "guesthand"}
	if err := own(dir); err != nil {
		t.Skipf("PostgreSQL does not run as root, and there is no other user to run it as: %v", err)
	}
	s.initdb()
	port := servertest.FreePort(t)
	s.Addr = fmt.Sprintf("127.0.0.1:%d", port)
	s.URL = s.As("postgres", "")
	s.args = []string{"-D", s.data, "-p", fmt.Sprint(port), "-h", "127.0.0.1", "-k", ""}
	for _, set := range append([]string{"fsync=off", "max_connections=300", "shared_buffers=32MB", "max_wal_size=512MB", "max_prepared_transactions=4",
		"dynamic_shared_memory_type=mmap", "log_min_messages=warning"}, settings...) {
		s.args = append(s.args, "-c", set)
	}
	s.up()
	s.Exec("CREATE DATABASE guesthand", "postgres")
	return s
}

// common is the server that the tests of a process share.
var common struct {
	mu     sync.Mutex
	dir    string // set and removed by Main
	server *Server
	tests  int
}

// Shared returns a new database on a server that all tests of the package share. The test must not stop the server
// or change its settings. If the package does not use Main, it is the same as Start.
func Shared(t testing.TB) *Server {
	t.Helper()
	bin := find(t)
	common.mu.Lock()
	defer common.mu.Unlock()
	if common.dir == "" {
		return Start(t)
	}
	if common.server == nil {
		common.server = start(t, bin, common.dir, nil)
	}
	common.tests++
	s := &Server{t: t, Addr: common.server.Addr, database: fmt.Sprintf("test%d", common.tests), shared: true}
	s.URL = s.As("postgres", "")
	s.Exec("CREATE DATABASE "+s.database, "postgres")
	t.Cleanup(func() { s.Exec("DROP DATABASE "+s.database+" WITH (FORCE)", "postgres") })
	return s
}

// owned fails the test if the server is shared.
func (s *Server) owned() {
	s.t.Helper()
	if s.shared {
		s.t.Fatal("the server is shared with other tests and must not be stopped")
	}
}

// As returns the server's URL for another user.
func (s *Server) As(user, password string) string {
	if password != "" {
		user += ":" + password
	}
	return "postgres://" + user + "@" + s.Addr + "/" + s.database + "?sslmode=disable"
}

// find returns the directory of initdb and postgres, or skips the test.
func find(t testing.TB) string {
	t.Helper()
	bin := installed()
	if bin == "" {
		t.Skipf("no initdb and postgres in $%s, PATH or /usr/lib/postgresql; `make test` unpacks Debian's", Binaries)
	}
	return bin
}

// installed returns the directory of initdb and postgres, or "".
func installed() string {
	if dir := os.Getenv(Binaries); dir != "" {
		return dir
	}
	dirs := filepath.SplitList(os.Getenv("PATH"))
	for _, pattern := range []string{"/usr/lib/postgresql/*/bin", "/opt/homebrew/opt/postgresql*/bin"} {
		found, _ := filepath.Glob(pattern) // only a malformed pattern is an error
		dirs = append(dirs, found...)
	}
	for _, dir := range dirs {
		if isFile(filepath.Join(dir, "initdb")) && isFile(filepath.Join(dir, "postgres")) {
			return dir
		}
	}
	return ""
}

func isFile(path string) bool {
	i, err := os.Stat(path)
	return err == nil && i.Mode().IsRegular()
}

// program returns a command for one of PostgreSQL's programs.
func (s *Server) program(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(s.bin, name), args...)
	cmd.Dir = filepath.Dir(s.data)
	cmd.Env = append(os.Environ(), "LC_ALL=C", "TZ=UTC", "HOME="+cmd.Dir)
	asOther(cmd)
	cmd.WaitDelay = 5 * time.Second // child processes may outlive the server and keep the pipe open
	return cmd
}

// template has the new data directories that the servers of a process copy, because creating one takes seconds.
var template = struct {
	dir  string // set by Main
	mu   sync.Mutex
	made map[string]string // by the directory of the programs, since each version needs its own
}{made: map[string]string{}}

// Main runs a package's tests; TestMain calls it. With it Shared works and servers start faster. It runs more tests
// at a time than there are processors, because they mostly wait.
func Main(m *testing.M) {
	servertest.Parallel(6)
	os.Exit(Run(m))
}

// Run is Main for a TestMain that has more to do: it runs the tests and returns their status.
func Run(m interface{ Run() int }) int {
	dir, err := os.MkdirTemp("", "pgtest-template-")
	if err == nil && own(dir) == nil {
		template.dir = dir
	}
	defer func() { _ = os.RemoveAll(dir) }()
	if common.dir, err = os.MkdirTemp("", "pgtest-"); err != nil {
		common.dir = ""
	}
	defer func() { _ = os.RemoveAll(common.dir) }()
	code := m.Run()
	if common.server != nil {
		common.server.Kill()
	}
	return code
}

// initdb creates the data directory, if possible as a copy of template.
func (s *Server) initdb() {
	s.t.Helper()
	if template.dir != "" {
		cmd := exec.Command("cp", "-a", s.template(), s.data)
		asOther(cmd)
		if cmd.Run() == nil {
			return
		}
		if err := os.RemoveAll(s.data); err != nil {
			s.t.Fatal(err)
		}
	}
	s.makeData(s.data)
}

// template returns the data directory to copy for this server's version.
func (s *Server) template() string {
	s.t.Helper()
	template.mu.Lock()
	defer template.mu.Unlock()
	if template.made[s.bin] == "" {
		dir := filepath.Join(template.dir, fmt.Sprint("data", len(template.made)))
		s.makeData(dir)
		template.made[s.bin] = dir
	}
	return template.made[s.bin]
}

func (s *Server) makeData(dir string) {
	s.t.Helper()
	cmd := s.program("initdb", "-D", dir, "-N", "-A", "trust", "-U", "postgres", "-E", "UTF8", "--locale=C", "--wal-segsize=4", "--no-instructions")
	output, err := cmd.CombinedOutput()
	if errors.Is(err, os.ErrPermission) {
		s.t.Skipf("PostgreSQL does not run as root, and the other user is not allowed to run %s: %v", cmd.Path, err)
	}
	if err != nil {
		s.t.Fatalf("initdb: %v\n%s", err, output)
	}
}

// Exec runs statements as the superuser, in the test's database or the named one.
func (s *Server) Exec(sql string, database ...string) {
	s.t.Helper()
	url := s.URL
	if len(database) > 0 {
		url = strings.Replace(url, "/"+s.database+"?", "/"+database[0]+"?", 1)
	}
	ctx, cancel := context.WithTimeout(context.Background(), upWait)
	defer cancel()
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		s.t.Fatal(err)
	}
	defer func() { _ = conn.Close(ctx) }()
	if _, err := conn.Exec(ctx, sql, pgx.QueryExecModeSimpleProtocol); err != nil {
		s.t.Fatalf("%s: %v", sql, err)
	}
}

// Query runs a statement as the superuser in the test's database, and returns its rows as psql -At prints them: one on
// each line, the columns as text with | between them, and NULL as nothing.
func (s *Server) Query(sql string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), upWait)
	defer cancel()
	conn, err := pgconn.Connect(ctx, s.URL)
	if err != nil {
		s.t.Fatal(err)
	}
	defer func() { _ = conn.Close(ctx) }()
	result := conn.ExecParams(ctx, sql, nil, nil, nil, nil).Read()
	if result.Err != nil {
		s.t.Fatalf("%s: %v", sql, result.Err)
	}
	var rows [][]byte
	for _, row := range result.Rows {
		rows = append(rows, bytes.Join(row, []byte("|")))
	}
	return string(bytes.Join(rows, []byte("\n")))
}

// UseSmallDisk puts the new tables of the test's database on a file system of that size. The write-ahead log stays
// where it is.
func (s *Server) UseSmallDisk(bytes int) {
	s.t.Helper()
	dir := servertest.SmallDisk(s.t, bytes, asOther)
	s.Exec("CREATE TABLESPACE small LOCATION '" + dir + "'")
	s.Exec("ALTER DATABASE " + s.database + " SET default_tablespace = small")
}

// Kill kills the server's processes.
func (s *Server) Kill() {
	s.owned()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cmd == nil {
		return
	}
	// A child that is missed may wait for ever for a lock of the killed ones, and no new server starts beside it. So
	// the server must not fork once its children are listed.
	suspend(s.cmd.Process.Pid)
	all := append(children(s.cmd.Process.Pid), s.cmd.Process.Pid)
	for _, pid := range all {
		kill(pid)
	}
	<-s.ended
	for _, pid := range all {
		while(func() bool { return alive(pid) })
	}
	s.cmd = nil
	if err := s.freeSharedMemory(); err != nil {
		log.Printf("pgtest: a segment of shared memory stays: %v", err) // the shared server has no test to tell
	}
}

// while waits as long as a condition holds, but for upWait at most.
func while(holds func() bool) {
	for end := time.Now().Add(upWait); holds() && time.Now().Before(end); time.Sleep(2 * time.Millisecond) {
	}
}

// freeSharedMemory removes the System V segment of a killed server. It would stay until the machine restarts, and a
// machine has only so many.
func (s *Server) freeSharedMemory() error {
	text, err := os.ReadFile(filepath.Join(s.data, "postmaster.pid"))
	if errors.Is(err, os.ErrNotExist) { // the server has shut down
		return nil
	}
	if err != nil {
		return err
	}
	const line = 6 // has the segment's key and id, where there is one
	if lines := strings.Split(string(text), "\n"); len(lines) > line {
		if fields := strings.Fields(lines[line]); len(fields) == 2 {
			return exec.Command("ipcrm", "-m", fields[1]).Run()
		}
	}
	return nil
}

// Restart starts the server again with its old data. If it is still running it is shut down first, which ends all
// sessions.
func (s *Server) Restart() {
	s.t.Helper()
	s.owned()
	s.mu.Lock()
	if s.cmd != nil {
		if err := s.cmd.Process.Signal(os.Interrupt); err != nil {
			_ = s.cmd.Process.Kill() // Windows has no such signal
		}
		<-s.ended
		s.cmd = nil
	}
	s.mu.Unlock()
	s.up()
}

// up starts the server and waits until it accepts connections. It tries again if the server ends, because the shared
// memory of a killed server can be in use for a moment.
func (s *Server) up() {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	end := time.Now().Add(upWait)
	for {
		s.output = &bytes.Buffer{}
		s.cmd = s.program("postgres", s.args...)
		s.cmd.Stdout, s.cmd.Stderr = s.output, s.output
		if err := s.cmd.Start(); err != nil {
			s.t.Fatalf("start postgres: %v", err)
		}
		cmd, ended := s.cmd, make(chan struct{})
		s.ended = ended
		go func() {
			_ = cmd.Wait() // its output has the reason
			close(ended)
		}()
		if s.answers(ended, end) {
			return
		}
		_ = cmd.Process.Kill() // it may have ended already
		<-ended
		if time.Now().After(end) {
			s.cmd = nil
			s.t.Fatalf("postgres does not answer: %s", s.output)
		}
	}
}

// answers waits until the server accepts connections, and returns false if it ends first.
func (s *Server) answers(ended <-chan struct{}, end time.Time) bool {
	url := strings.Replace(s.URL, "/"+s.database+"?", "/postgres?", 1)
	for time.Now().Before(end) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		conn, err := pgx.Connect(ctx, url)
		if err == nil {
			_ = conn.Close(ctx)
		}
		cancel()
		if err == nil {
			return true
		}
		select {
		case <-ended:
			time.Sleep(50 * time.Millisecond)
			return false
		case <-time.After(10 * time.Millisecond):
		}
	}
	return false
}
