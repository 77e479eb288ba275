package components_test

import (
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/author"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// A component is deployed to a running host. Its recorded run can be replayed and compared without a request, and a
// deploy replaces it with another component.
func TestDeployRecordAndCompare(t *testing.T) {
	t.Parallel()
	first, second := rustProgram(t, "checkout"), rustProgram(t, "serve_wstd")
	shop := sitetest.NewShop(t, "", nil)
	s := sitetest.New(t, handlerConfig+"record = { share = 1 }\n"+sitetest.Allowing(shop.Server))
	s.Write("first.wasm", string(first))
	s.Write("second.wasm", string(second))
	s.Start()

	s.Must("deploy", "first.wasm", "--job", "program", "--timeout", "20m")
	s.Ran(s.SendTo("q", "program", shop.URL+" tea"))
	s.Idle()
	const calls = "charge reserve pack label mail"
	if got := shop.Called("tea"); got != calls {
		t.Fatalf("the shop got %q, want %q", got, calls)
	}

	recorded := sitetest.Lines[author.RecordedRun](t, s.Must("record", "program", "--json"))
	if len(recorded) != 1 {
		t.Fatalf("record lists %d runs, want 1", len(recorded))
	}
	s.Says("replay "+recorded[0].Run, 0, "outcome   success")
	s.ReplaysAlike("program", 1)
	s.Says("compare second.wasm --job program", sitetest.ExitNotFine, "1 of 1 messages differ")
	if got := shop.Called("tea"); got != calls {
		t.Errorf("after replay and compare, the shop has got %q, want %q", got, calls)
	}

	s.Must("deploy", "second.wasm", "--job", "program", "--timeout", "20m")
	if got := s.SendAndWait("program", "200"); got != "as asked" {
		t.Errorf("the result of the second component is %q, want %q", got, "as asked")
	}
}
