package embeddeddriver

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/minio/highwayhash"
)

// In a store without a shadow, a power cut can have left zeros at the end of a stream's first block. The server then takes the index of
// the empty stream for a current one, and numbers new messages from 1 again. When it next reads the block, it ignores those messages.

// record is an entry of a block: its length, sequence, time and the length of its subject, then the subject, the length of the headers
// if it has any, headers and payload, and a checksum. The numbers are little endian.
type record []byte

const (
	recordHead, recordSum = 22, 8
	hasHeaders            = 1 << 31       // in the length
	notAMessage           = 1<<63 | 1<<62 // in the sequence of an erased message and of a deletion
)

func (r record) seq() uint64 { return binary.LittleEndian.Uint64(r[4:]) }

// sum returns the checksum that the record has in a block.
func (r record) sum(stream string, index int) []byte {
	subjectEnd := recordHead + int(binary.LittleEndian.Uint16(r[20:]))
	data := subjectEnd
	if binary.LittleEndian.Uint32(r)&hasHeaders != 0 {
		data += 4
	}
	if data > len(r)-recordSum {
		return nil
	}
	return checksum(fmt.Sprintf("%s-%d", stream, index), slices.Concat(r[4:20], r[recordHead:subjectEnd], r[data:len(r)-recordSum]))
}

// checksum returns the server's checksum of data that belongs to a name.
func checksum(name string, data []byte) []byte {
	key := sha256.Sum256([]byte(name))
	return binary.LittleEndian.AppendUint64(nil, highwayhash.Sum64(data, key[:]))
}

// records returns the records of a block, up to the first damaged one.
func records(block []byte, stream string, index int) iter.Seq[record] {
	return func(yield func(record) bool) {
		for len(block) >= recordHead+recordSum {
			size := int(binary.LittleEndian.Uint32(block) &^ hasHeaders)
			if size < recordHead+recordSum || size > len(block) {
				return
			}
			r := record(block[:size])
			if !bytes.Equal(r.sum(stream, index), r[size-recordSum:]) || !yield(r) {
				return
			}
			block = block[size:]
		}
	}
}

// rescue copies the messages whose sequence has gone back into a new block, which it adds to sizes. Some of them may have ended, and
// run again. An old value must not overtake a newer one, so for a bucket it reports the loss.
func (s *shadowStream) rescue(sizes map[int]int64) error {
	if sizes[1] == 0 {
		return nil
	}
	stream, indexes := filepath.Base(s.live), slices.Sorted(maps.Keys(sizes))
	var ignored []record
	var lastMessage, last uint64
	for _, index := range indexes {
		block, err := os.ReadFile(s.blockPath(index))
		if err != nil {
			return err
		}
		for r := range records(block, stream, index) {
			last = max(last, r.seq()&^notAMessage)
			switch {
			case r.seq() == 0 || r.seq()&notAMessage != 0:
			case r.seq() <= lastMessage:
				ignored = append(ignored, slices.Clone(r))
			default:
				lastMessage = r.seq()
			}
		}
		if len(ignored) == 0 {
			return nil
		}
	}
	next := indexes[len(indexes)-1] + 1
	var block []byte
	for _, r := range ignored {
		last++
		binary.LittleEndian.PutUint64(r[4:], last)
		block = append(append(block, r[:len(r)-recordSum]...), r.sum(stream, next)...)
	}
	if strings.HasPrefix(stream, "KV_") {
		s.damage.blockLost(s.blockPath(1), int64(len(block)))
		return nil
	}
	sizes[next] = int64(len(block))
	return writeSynced(s.blockPath(next), block)
}
