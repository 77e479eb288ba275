package operating_test

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

// shipSite is one host with the job hello. Its folder has the modules A.wasm to Z.wasm, puppet.wasm, and the damaged bad.wasm.
type shipSite struct {
	*sitetest.Site
	t       *testing.T
	shared  bool // it has handlers = true under [store]
	address string
	host    *sitetest.Process
}

// Each token's value is its name.
const shipConfig = `
[brokers.b]
driver = "embedded"
[queues.q]
broker = "b"
[handlers.stores]
kv = {}
[admin]
listen = %q
[admin.tokens]
ci = { token = "env:ci", roles = ["deploy"] }
reader = { token = "env:reader", roles = ["read"] }
tenant = { token = "env:tenant", roles = ["operate", "deploy"], queues = ["q/hello"] }
`

// newShipSite returns a site whose host does not run yet. settings go to the top of its configuration.
func newShipSite(t *testing.T, shared bool, settings string) *shipSite {
	address := drivertest.FreeAddress(t)
	config := settings + fmt.Sprintf(shipConfig, address)
	if shared {
		config += "[store]\nhandlers = true\nkey = 'env:KEY'\n"
	}
	s := &shipSite{Site: sitetest.New(t, config), t: t, shared: shared, address: address}
	s.Write(".env", "ci=ci\nreader=reader\ntenant=tenant\nKEY=0123456789abcdef0123456789abcdef\n")
	for letter := byte('A'); letter <= 'Z'; letter++ {
		s.Write(string(letter)+".wasm", string(sitetest.Lettered(t, letter)))
	}
	s.Write("puppet.wasm", string(hosttest.Puppet(t)))
	s.Write("bad.wasm", "\x00asm\x01\x00\x00\x00")
	s.Put("hello.wasm", sitetest.Lettered(t, 'A'))
	return s
}

// withAndWithoutStore runs a test on two hosts that serve version A from a file.
func withAndWithoutStore(t *testing.T, settings string, test func(*testing.T, *shipSite)) {
	t.Parallel()
	for name, shared := range map[string]bool{"files": false, "store": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShipSite(t, shared, settings)
			s.host = s.Start()
			s.awaitServing(1)
			test(t, s)
		})
	}
}

func (s *shipSite) versions() shipping.Versions {
	s.t.Helper()
	all, err := s.Client().Shipping().Versions(s.t.Context(), "hello")
	if err != nil {
		s.t.Fatalf("Versions(hello): %v", err)
	}
	return all
}

func (s *shipSite) awaitServing(version int) {
	s.t.Helper()
	hosttest.Eventually(s.t, sitetest.Patience, fmt.Sprint("version ", version), func() bool {
		all, err := s.Client().Shipping().Versions(s.t.Context(), "hello")
		return err == nil && all.Serving == version
	})
}

func (s *shipSite) restart() {
	s.t.Helper()
	s.host.Kill()
	s.host = s.Start()
}

func (s *shipSite) short(letter byte) string {
	sum := sha256.Sum256(sitetest.Lettered(s.t, letter))
	return cli.Short(hex.EncodeToString(sum[:]))
}

// expectServes checks which version handles a message.
func (s *shipSite) expectServes(after string, letter byte) {
	s.t.Helper()
	if got, want := s.SendAndWait("hello", "0"), "version "+string(letter); got != want {
		s.t.Errorf("after %s, a message has the result %q, want %q", after, got, want)
	}
}

// changes runs a command that must make a version serve before it ends.
func (s *shipSite) changes(command string, letter byte) {
	s.t.Helper()
	if got, want := s.Must(strings.Fields(command)...), "hello serves "+s.short(letter)+"\n"; got != want {
		s.t.Errorf("%s printed %q, want %q", command, got, want)
	}
	if got := cli.Short(s.Digest("hello")); got != s.short(letter) {
		s.t.Errorf("after %s, the handler is %s, want %s of version %c", command, got, s.short(letter), letter)
	}
}

// as runs a command over the network, with a token.
func (s *shipSite) as(token, command string) (output string, status int) {
	c := s.Command(append(strings.Fields(command), "--host", "http://"+s.address)...)
	c.Env = append(c.Env, "GUESTHAND_TOKEN="+token)
	out, _ := c.CombinedOutput() // the status says more than the error
	return string(out), c.ProcessState.ExitCode()
}

// timeoutMS returns the timeout that is in force for the job.
func (s *shipSite) timeoutMS() string {
	s.t.Helper()
	setup, err := s.Get("/v1/setup")
	if err != nil {
		s.t.Fatal(err)
	}
	_, after, _ := strings.Cut(setup, `"job":"hello","timeout_ms":`)
	ms, _, _ := strings.Cut(after, ",")
	return ms
}

func TestVersionsAndRollback(t *testing.T) {
	withAndWithoutStore(t, "", func(t *testing.T, s *shipSite) {
		s.expectServes("the start", 'A')
		s.Says("rollback hello", sitetest.ExitNotFine, "no earlier version")
		s.Write("B.toml", "\ufefftimeout = '7s'\r\n")
		if out, status := s.as("ci", "deploy B.wasm --job hello --label second"); status != 0 || !strings.Contains(out, "settings in B.toml") {
			t.Fatalf("deploy with a token: status %d, want 0 and a note about B.toml in %s", status, out)
		}
		s.host.WaitFor(`"token":"ci","method":"POST","path":"/v1/handlers/hello/versions?label=second","status":200`)
		s.expectServes("a deploy", 'B')
		s.Write("C.toml", "timeout = '8s'\n")
		s.changes("deploy C.wasm --job hello --no-sidecar", 'C')
		if got := s.timeoutMS(); got != "7000" {
			t.Errorf("after a deploy with --no-sidecar, the timeout is %s ms, want the 7000 of the version before", got)
		}

		var got []string
		all := sitetest.Lines[shipping.Versions](t, s.Must("versions", "hello", "--json"))[0]
		for _, v := range all.Versions {
			got = append(got, fmt.Sprintf("%d %s %q %q %v %d", v.Number, cli.Short(v.Digest), v.Token, v.Label, v.Sidecar, v.Runs))
		}
		want := []string{"3 " + s.short('C') + ` "[socket]" "" true 0`, "2 " + s.short('B') + ` "ci" "second" true 1`, "1 " + s.short('A') + ` "" "" false 1`}
		if !slices.Equal(got, want) || all.Shared != s.shared {
			t.Errorf("versions --json has %q and shared = %v, want %q and %v", got, all.Shared, want, s.shared)
		}
		s.Says("versions hello", 0, "3        serving   "+s.short('C'), "2        previous  "+s.short('B')+"  second  ci", "[file]")
		s.Says("__complete rollback h", 0, "hello\n")

		s.changes("rollback hello", 'B')
		s.changes("rollback hello 1", 'A')
		if got := s.timeoutMS(); got != "30000" {
			t.Errorf("after a rollback to a version without a sidecar, the timeout is %s ms, want 30000", got)
		}
		s.changes("rollback hello "+s.short('C'), 'C')
		s.restart()
		s.expectServes("a restart", 'C')
		s.changes("rollback hello", 'A')
		s.changes("rollback hello second", 'B')
		if got := s.timeoutMS(); got != "7000" {
			t.Errorf("after a rollback to a version with a sidecar, the timeout is %s ms, want 7000", got)
		}

		for letter := byte('D'); letter <= 'W'; letter++ {
			if _, err := s.Client().Shipping().Deploy(t.Context(), shipping.Upload{Job: "hello", Module: strings.NewReader(string(sitetest.Lettered(t, letter)))}); err != nil {
				t.Fatalf("Deploy(version %c): %v", letter, err)
			}
		}
		if all := s.versions().Versions; len(all) != 20 || all[19].Number != 4 {
			t.Errorf("after 23 versions, the job has %+v, want the versions 23 to 4", all)
		}
		s.Says("rollback hello 3", sitetest.ExitNotFine, `has no version "3"`)
		s.changes("rollback hello 4", 'D')
	})
}

func TestRemove(t *testing.T) {
	withAndWithoutStore(t, "", func(t *testing.T, s *shipSite) {
		s.Write("stores.wasm", string(hosttest.Effects(t)))
		s.Write("put", hosttest.Op('p', "key", 0, "the value"))
		s.Write("get", hosttest.Op('g', "key", 0, ""))
		send := func(file string) string { return s.Must("send", "q", "stores", "--wait", "--payload", "@"+file) }
		s.Must("deploy", "stores.wasm")
		send("put")
		for _, tt := range []struct {
			command string
			stays   bool
		}{{"remove stores", true}, {"remove stores --values", false}} {
			s.Says(tt.command, 0, "stores is removed")
			if digest := s.Digest("stores"); digest != "" {
				t.Errorf("after %s, the job has the handler %s, want none", tt.command, digest)
			}
			s.Says("rollback stores", sitetest.ExitNotFine, "no version")
			s.Must("deploy", "stores.wasm")
			if got := send("get"); strings.Contains(got, "the value") != tt.stays {
				t.Errorf("after %s, the handler reads %q, want the value to stay = %v", tt.command, got, tt.stays)
			}
		}

		s.changes("deploy B.wasm --job hello", 'B')
		if s.shared {
			s.Says("remove hello --use-file", 0, "hello serves "+s.short('A')+" from its file")
		} else {
			s.Says("remove hello --use-file", sitetest.ExitNotFine, "its file counts already")
		}
		s.Says("remove hello", 0, "hello is removed")
		s.restart()
		if digest := s.Digest("hello"); digest != "" {
			t.Errorf("after a removal and a restart, the job has the handler %s, want none", digest)
		}
	})
}

func TestBadChangesLeaveTheServingVersion(t *testing.T) {
	for name, settings := range map[string]string{"plain": "", "trusting": "trust_sidecars = true\n"} {
		t.Run(name, func(t *testing.T) {
			withAndWithoutStore(t, settings, func(t *testing.T, s *shipSite) {
				s.ExpectError("plugin refused")
				s.Write("G.toml", "http = { allow = ['example.com'] }\n")
				s.Write("wrong.toml", "timeout = \n")
				s.Write("large.toml", strings.Repeat("#", shipping.MaxSidecar+1))
				s.Says("deploy G.wasm --job hello", sitetest.ExitNotFine, "grants access", "--no-sidecar", s.short('A')+" keeps serving")
				s.Says("deploy G.wasm --job hello --canary 10%", sitetest.ExitNotFine, "grants access")
				if settings == "" {
					s.refusesBadInput()
				}
				s.expectServes("bad input", 'A')
				if all := s.versions(); len(all.Versions) != 1 || all.Canary != nil {
					t.Errorf("after bad input, the job has %+v, want only its first version", all)
				}
				s.changes("deploy A.wasm --job hello", 'A')
				if got := s.Handler("hello").Error; got != "" {
					t.Errorf("after a deploy of the serving version, the handler still has the error %q", got)
				}
			})
		})
	}
}

func (s *shipSite) refusesBadInput() {
	for _, tt := range []struct {
		command string
		status  int
		want    string
	}{
		{"deploy bad.wasm --job hello", 1, "the host refuses hello: "},
		{"deploy bad.wasm --job hello --canary 10%", 1, "keeps serving"},
		{"deploy B.wasm --job hello --sidecar wrong.toml", 1, "hello.toml"},
		{"deploy B.wasm --job hello --sidecar large.toml", 2, "too large"},
		{"deploy B.wasm --job hello --sidecar none.toml", 2, "none.toml"},
		{"deploy B.wasm --job hello --sidecar config.toml", 2, "a host's configuration"},
		{"deploy B.wasm --job hello --label " + strings.Repeat("x", 201), 1, "at most 200 bytes"},
		{"deploy B.wasm", 1, "not a valid name for a job"},
		{"deploy B.wasm --job new --canary 10%", 1, "first version without a canary"},
		{"rollback hello 7", 1, `has no version "7"`},
		{"rollback none", 1, "no version of a job none"},
		{"versions none", 1, "no version of a job none"},
		{"remove none", 1, "no version of a job none"},
		{"canary hello", 1, "has had no canary"},
		{"canary hello --accept", 1, "has no canary"},
	} {
		s.Says(tt.command, tt.status, tt.want)
	}
}

// Each of several deploys at once either succeeds or says why it does not, and one that has succeeded serves in the end.
func TestDeploysAtOnce(t *testing.T) {
	withAndWithoutStore(t, "", func(t *testing.T, s *shipSite) {
		outputs := make([]string, 4)
		var deploys sync.WaitGroup
		for i := range outputs {
			deploys.Go(func() {
				out, status := s.as("ci", fmt.Sprintf("deploy %c.wasm --job hello", 'B'+i))
				explained := strings.Contains(out, "is under way") || strings.Contains(out, "a later change")
				if status != 0 && (status != sitetest.ExitNotFine || !explained) {
					t.Errorf("a deploy among others: status %d, want 0, or 1 with the reason, in %s", status, out)
				}
				outputs[i] = out
			})
		}
		deploys.Wait()
		if want := "hello serves " + cli.Short(s.Digest("hello")); !strings.Contains(strings.Join(outputs, ""), want) {
			t.Errorf("the deploys printed %q, want one with %q", outputs, want)
		}
	})
}

func TestDeployWithReadOnlyDirectory(t *testing.T) {
	t.Parallel()
	for _, shared := range []bool{false, true} {
		s := newShipSite(t, shared, "")
		run := s.Command("run")
		if os.Geteuid() == 0 { // root writes everywhere, unless it gives up that right
			setpriv, err := exec.LookPath("setpriv")
			if err != nil {
				t.Skip("root needs setpriv for this test")
			}
			run.Path = setpriv
			run.Args = append([]string{setpriv, "--bounding-set=-dac_override"}, run.Args...)
		}
		if err := os.Chmod(s.Plugin(""), 0o500); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = os.Chmod(s.Plugin(""), 0o700) }) // the removal of the folder reports a failure
		s.StartWith(run)
		s.awaitServing(1)
		if shared {
			s.changes("deploy B.wasm --job hello", 'B')
			continue
		}
		for _, command := range []string{"deploy B.wasm --job hello", "deploy B.wasm --job hello --canary 5%", "remove hello"} {
			s.Says(command, sitetest.ExitNotFine, "is read-only", "handlers = true")
		}
		s.expectServes("changes of a read-only directory", 'A')
	}
}

func TestDeployFindsLabelAndSidecar(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("git is not installed")
	}
	s := newShipSite(t, false, "")
	s.Start()
	commit := strings.TrimSpace(s.Shell(`mkdir project; cp B.wasm C.wasm project; cd project; echo 1 >source; git init -q 2>/dev/null; git add source
		git -c user.name=a -c user.email=a@example.com -c commit.gpgsign=false commit -qm first; git rev-parse --short HEAD`))
	expectLabel := func(how, want string) {
		t.Helper()
		if got := s.versions().Versions[0]; got.Label != want || got.Sidecar {
			t.Errorf("a deploy %s has added %+v, want the label %q and no sidecar", how, got, want)
		}
	}
	s.changes("deploy project/B.wasm --job hello", 'B')
	expectLabel("from a repository", commit)
	s.Write(filepath.Join("project", "source"), "changed")
	s.Shell("cd project; guesthand deploy ../D.wasm --job hello")
	expectLabel("in a changed repository", commit+"-dirty")
	s.Shell("PATH=$(dirname $(command -v guesthand)) guesthand deploy project/C.wasm --job hello")
	expectLabel("without git", "")
	s.Shell("cp E.wasm config.wasm; guesthand deploy config.wasm --job hello --label ''")
	expectLabel("beside the configuration", "")
}
