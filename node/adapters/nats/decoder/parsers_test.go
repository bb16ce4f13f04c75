package main

import (
	"bytes"
	"math/rand"
	"reflect"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"
)

const sampleRoute = "PING\r\nRS+ $G a\r\n" +
	"RMSG $NRG.V.g $NRG.R.a 4\r\na\r\nb\r\n" +
	"RMSG $SYS $NRG.R.a 1\r\nc\r\n" +
	"HMSG $SYS $NRG.AE.g $NRG.R.b 12 13\r\nNATS/1.0\r\n\r\nd\r\n" +
	"RMSG $G s + reply queue 0\r\n\r\n"

func compress(text string) string {
	var out bytes.Buffer
	writer := s2.NewWriter(&out, s2.WriterConcurrency(1))
	writer.Write([]byte(text))
	writer.Close()
	return out.String()
}

func TestRoutesParseAlikeHoweverTheyAreSplit(t *testing.T) {
	stream := sampleRoute + compress(sampleRoute[:30]) + compress(sampleRoute[30:]+strings.Repeat(sampleRoute, 8))
	want := strings.Repeat("PING,,,;RS+,,,;RMSG,$NRG.V.g,$NRG.R.a,a\r\nb;RMSG,$NRG.R.a,,c;HMSG,$NRG.AE.g,$NRG.R.b,d;RMSG,,,;", 10)
	random := rand.New(rand.NewSource(1))
	for longest := 1; longest < len(stream); longest++ {
		var parser routeParser
		got := ""
		for rest := []byte(stream); len(rest) > 0; {
			n := min(len(rest), 1+random.Intn(longest))
			ops, err := parser.feed(rest[:n])
			if err != nil {
				t.Fatal(err)
			}
			for _, op := range ops {
				got += strings.Join([]string{op.verb, op.subject, op.reply, string(op.payload)}, ",") + ";"
			}
			rest = rest[n:]
		}
		if got != want {
			t.Fatalf("pieces of up to %d bytes: %q", longest, got)
		}
	}
}

func TestMalformedRoutesAreErrors(t *testing.T) {
	for _, text := range []string{
		"GET /\r\n", "RMSG 1\r\n", "RMSG a -1\r\n", "HMSG a 2 1\r\n", "RMSG a 1\r\nabc", "\xff\x00\x00\x00\x02\x00\x00\x00",
	} {
		if _, err := new(routeParser).feed([]byte(text)); err == nil {
			t.Errorf("accepted %q", text)
		}
	}
}

func TestPeerIDIsTheServers(t *testing.T) {
	if id := peerID("n3-c1"); id != "hxTjz3J4" {
		t.Fatal(id)
	}
}

func FuzzRoute(f *testing.F) {
	f.Add([]byte(sampleRoute), uint(20))
	f.Add([]byte("INFO {}\r\n"+compress(sampleRoute+sampleRoute)), uint(25))
	f.Fuzz(func(t *testing.T, data []byte, at uint) {
		whole, err := new(routeParser).feed(data)
		if err != nil {
			return
		}
		at %= uint(len(data) + 1)
		var parser routeParser
		first, _ := parser.feed(data[:at])
		second, _ := parser.feed(data[at:])
		if !reflect.DeepEqual(whole, append(first, second...)) {
			t.Fatal("the operations depend on the split")
		}
	})
}

// FuzzPayloads passes bytes to every subject and file. Errors are fine; panics are not.
func FuzzPayloads(f *testing.F) {
	f.Add(encodeEntry("n1", 1, 1, position{1, 1}, members("n1", "n2")))
	f.Add(record(1, 1, 0, 0))
	f.Add(append(numbers(2, 1, 1), peerID("n1")...))
	f.Fuzz(func(t *testing.T, data []byte) {
		c := newCluster(t, true)
		c.elect()
		c.lenient = true
		c.send("n2", "n1", "$NRG.R.acks $NRG.CR.a", append(numbers(0, 0), peerID("n2")+"\x00"...))
		for _, subject := range []string{"V.g", "AE.g", "R.votes", "R.acks", "CR.a"} {
			c.send("n1", "n2", raftPrefix+subject, data)
		}
		for _, name := range []string{"tav.idx", "msgs/1.blk"} {
			c.write("n2", name, data)
			c.feed(Record{Type: "truncate", Node: "n2", Path: dir + name, Size: int64(len(data) / 2)})
			c.feed(Record{Type: "file", Node: "n3", Path: dir + name, Data: data})
		}
		c.feed(Record{Type: "start", Node: "n3"})
	})
}
