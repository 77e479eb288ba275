package peers_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"
)

// Each order has 20 items. The measured messages are for the first order, and the samples for the others.
const (
	raceSchema = `CREATE TABLE items AS SELECT o * 100 + i id, o order_id, 'item ' || i AS name, o * i * 10 cents
		FROM generate_series(1, 3) o, generate_series(1, 20) i ORDER BY 1;
		CREATE TABLE receipts (id serial, order_id int, total int)`
	racePayload = `{"order": 1, "email": "customer1@example.com"}`
)

// raceMail is what a job sends.
type raceMail struct{ To, HTML string }

func mailFor(order int) raceMail {
	html := fmt.Sprintf("<h1>Order %d</h1>", order)
	for i := 1; i <= 20; i++ {
		html += fmt.Sprintf("<p>item %d: %d</p>", i, order*i*10)
	}
	return raceMail{fmt.Sprintf("customer%d@example.com", order), html + fmt.Sprintf("<b>%d</b>", order*2100)}
}

// mailService checks each mail, and answers after a wait.
type mailService struct {
	t     *testing.T
	right []raceMail
	// The first answers wait until slots mails are open at once. So each worker has started all its instances or processes.
	slots int
	full  chan struct{}

	mu       sync.Mutex
	wait     time.Duration
	open     int
	arrivals []time.Time
}

// longestHold is below the jobs' timeouts.
const longestHold = 10 * time.Second

func (m *mailService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var mail raceMail
	body, err := io.ReadAll(r.Body)
	if err == nil {
		err = json.Unmarshal(body, &mail)
	}
	mac := hmac.New(sha256.New, []byte("key"))
	mac.Write(body)
	if err != nil || !slices.Contains(m.right, mail) || r.Header.Get("Signature") != hex.EncodeToString(mac.Sum(nil)) {
		m.t.Errorf("a wrong mail or signature: %s, %v", body, err)
	}
	wait := m.arrive()
	select {
	case <-m.full:
		time.Sleep(wait)
	case <-time.After(longestHold):
	}
	m.mu.Lock()
	m.open--
	m.mu.Unlock()
	fmt.Fprint(w, `{"ok": true}`)
}

func (m *mailService) arrive() (wait time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.arrivals = append(m.arrivals, time.Now())
	m.open++
	if m.open == m.slots && !m.wasFull() {
		close(m.full)
	}
	return m.wait
}

func (m *mailService) wasFull() bool {
	select {
	case <-m.full:
		return true
	default:
		return false
	}
}

func (m *mailService) setWait(d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.wait = d
}

// arrived returns when each mail came.
func (m *mailService) arrived() []time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.arrivals
}
