package embeddeddriver

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers/natsdriver"
)

const (
	// keysFile ends with the version of its format: records of keyRecord bytes. Each has a key's sum, its message's
	// sequence, and its end in Unix ns. The numbers are little endian.
	keysFile  = "keys.1"
	keyRecord = 32
	olderKeys = ".old"
)

// keyLog implements natsdriver.Keys with two files. It appends to one. That one replaces the other when all keys there
// have ended, so together they have the keys of at most two duplicate windows.
type keyLog struct {
	path string
	log  *slog.Logger

	mu      sync.Mutex
	file    *os.File // nil until the next write
	size    int64    // of the whole records in the file
	earlier map[[16]byte]natsdriver.SentKey
	// When the last key ends: of the file, of the older file, and of earlier.
	end, olderEnd, earlierEnd time.Time
	failing                   bool // the last write failed
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// load reads the keys that a server forgets when it starts. k may be nil.
func (k *keyLog) load() {
	if k == nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.earlier = map[[16]byte]natsdriver.SentKey{}
	_, k.olderEnd = k.read(k.path + olderKeys)
	k.size, k.end = k.read(k.path)
	k.earlierEnd = later(k.end, k.olderEnd)
}

// read adds the keys of a file to k.earlier. It leaves out a record that was cut short.
func (k *keyLog) read(path string) (size int64, end time.Time) {
	data, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		k.log.Warn("could not read the keys of the last minutes, so duplicates may run", slog.Any("error", err))
	}
	data, now := data[:len(data)-len(data)%keyRecord], time.Now()
	for r := range slices.Chunk(data, keyRecord) {
		key := natsdriver.SentKey{Sum: [16]byte(r), Seq: binary.LittleEndian.Uint64(r[16:]),
			Until: time.Unix(0, int64(binary.LittleEndian.Uint64(r[24:])))}
		if key.Until.After(now) && key.Until.Before(now.Add(longestWindow)) {
			k.earlier[key.Sum], end = key, later(end, key.Until)
		}
	}
	return int64(len(data)), end
}

// longestWindow keeps a damaged record, or one from before the clock was set back, from holding its file for ever.
const longestWindow = time.Hour

// Earlier implements natsdriver.Keys.
func (k *keyLog) Earlier(sum [16]byte) (natsdriver.SentKey, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	if now.After(k.earlierEnd) {
		k.earlier = nil
	}
	key, found := k.earlier[sum]
	return key, found && key.Until.After(now)
}

// Remember implements natsdriver.Keys. The messages are stored already, so a failure is only logged.
func (k *keyLog) Remember(keys []natsdriver.SentKey) {
	k.mu.Lock()
	defer k.mu.Unlock()
	err := k.write(keys)
	if err != nil && !k.failing {
		k.log.Warn("could not store keys, so duplicates may run after a restart", slog.Any("error", err))
	}
	k.failing = err != nil
}

func (k *keyLog) write(keys []natsdriver.SentKey) (err error) {
	if k.size > 0 && time.Now().After(k.olderEnd) {
		if err := errors.Join(k.closeFile(), os.Rename(k.path, k.path+olderKeys)); err != nil &&
			!errors.Is(err, fs.ErrNotExist) {
			return err
		}
		k.size, k.olderEnd, k.end = 0, k.end, time.Time{}
	}
	if k.file == nil {
		if k.file, err = os.OpenFile(k.path, os.O_WRONLY|os.O_CREATE, 0o600); err != nil {
			return err
		}
	}
	data := make([]byte, 0, len(keys)*keyRecord)
	for _, key := range keys {
		data = append(data, key.Sum[:]...)
		data = binary.LittleEndian.AppendUint64(data, key.Seq)
		data = binary.LittleEndian.AppendUint64(data, uint64(key.Until.UnixNano()))
		k.end = later(k.end, key.Until)
	}
	if _, err = k.file.WriteAt(data, k.size); err == nil {
		k.size += int64(len(data))
	}
	return err
}

func (k *keyLog) closeFile() error {
	file := k.file
	if k.file = nil; file == nil {
		return nil
	}
	return file.Close()
}

// close closes the file. k may be nil.
func (k *keyLog) close() error {
	if k == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.closeFile()
}
