// Watches. They use the generated stub, because the library resumes a broken stream by itself.

package main

import (
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// etcd sends past events to new watchers every 100 ms.
	catchUp = 250 * time.Millisecond
	// The number of responses that are buffered between polls. Once the buffer is full, flow
	// control blocks the server.
	readAhead = 256
	// A poll of a slow watch ends when no response arrives for backlogPause. Any poll ends after
	// pollResponses responses.
	backlogPause  = 2 * time.Millisecond
	pollResponses = 20_000
	// The number of extra watchers that a slow watch adds to its stream. With this many, a single
	// event overflows etcd's buffer of 128 responses.
	slowCopies = 140
	// On a live and idle stream, a progress notification must arrive within this many polls. Each
	// poll lasts at least catchUp.
	settlePolls = 16
	// The ID of the watcher whose events are reported. etcd counts from 0.
	reportedID = 0
)

// watchSpec identifies a watch. A request with the same watchSpec polls the existing watch.
type watchSpec struct {
	span
	Node           string
	Revision       int64
	PrevKV         bool `json:"prev_kv"`
	NoPut          bool `json:"no_put"`
	NoDelete       bool `json:"no_delete"`
	OnRequest      bool `json:"on_request"`
	Progress, Slow bool
}

type watchRequest struct {
	watchSpec
	Stream *int
	Settle bool
}

type watcher struct {
	watchSpec
	ctx      context.Context
	close    context.CancelFunc
	stream   pb.Watch_WatchClient
	incoming chan *pb.WatchResponse

	number, polls, created int64
	hasPeriodic, isClosed  bool
	idlePolls              int
	poll
}

// poll holds the responses of the current poll.
type poll struct {
	reply                   Fields
	responses               []Fields
	hasEvents, hasRequested bool
	echoed                  int64 // The node's revision, once it has confirmed a cancellation.
}

var (
	watchers atomic.Int64
	streams  sync.Map // The open watchers that no request is polling, by `stream`.
)

func watch(ctx context.Context, node string, r watchRequest) (Fields, error) {
	r.Node = node
	w := resume(r)
	if w == nil {
		w = &watcher{watchSpec: r.watchSpec, number: watchers.Add(1)}
		w.ctx, w.close = context.WithCancel(admitted(ctx))
	}
	defer context.AfterFunc(ctx, w.close)()
	w.poll = poll{reply: Fields{"connection": w.number, "poll": w.polls}, responses: []Fields{}}
	if w.polls == 0 {
		if err := w.open(); err != nil {
			w.close()
			dropInvalidToken(node, err)
			return nil, Refuse(Unavailable, "the node did not create the watch: %v", err)
		}
	}
	w.polls++
	var pause time.Duration
	if w.Slow {
		pause = backlogPause
	}
	w.receive(pause, func() bool { return false })
	if r.Settle && w.Progress && !w.settle() {
		w.reply["pending"] = true
	} else if r.Settle {
		w.isClosed = true
	} else if w.polls%2 == 0 {
		w.requestProgress()
	}
	reply := w.reply
	reply["responses"] = w.responses
	if r.Stream == nil || w.isClosed {
		reply["closed"] = true
		w.close()
	} else if other, found := streams.Swap(*r.Stream, w); found {
		other.(*watcher).close()
	}
	return reply, nil
}

// resume returns the existing watcher that a request polls. If the request replaces that watcher,
// resume closes the watcher instead.
func resume(r watchRequest) *watcher {
	if r.Stream == nil {
		return nil
	}
	found, _ := streams.LoadAndDelete(*r.Stream)
	w, _ := found.(*watcher)
	if w != nil && (w.watchSpec != r.watchSpec || w.ctx.Err() != nil) {
		w.close()
		return nil
	}
	return w
}

// open waits for the creation of the watch, and briefly for past events.
func (w *watcher) open() error {
	ctx, err := connect(w.ctx, w.Node)
	if err != nil {
		return err
	}
	if w.stream, err = pb.NewWatchClient(at(w.Node).ActiveConnection()).Watch(ctx); err != nil {
		return err
	}
	key, end := w.bounds()
	request := &pb.WatchCreateRequest{
		Key: []byte(key), RangeEnd: []byte(end), StartRevision: w.Revision, PrevKv: w.PrevKV,
		ProgressNotify: w.Progress && !w.OnRequest,
	}
	if w.NoPut {
		request.Filters = append(request.Filters, pb.WatchCreateRequest_NOPUT)
	}
	if w.NoDelete {
		request.Filters = append(request.Filters, pb.WatchCreateRequest_NODELETE)
	}
	w.create(request)
	w.requestProgress()
	// The answer to a progress request can overtake `created`. Such an answer says nothing about
	// this watch.
	for w.created == 0 {
		response, err := w.stream.Recv()
		switch {
		case err != nil:
			return err
		case response.Canceled:
			return errors.New(response.CancelReason)
		case response.Created:
			w.created = response.Header.Revision
		}
	}
	w.reply["created"], w.incoming = w.created, make(chan *pb.WatchResponse, readAhead)
	go w.read()
	for i := 0; w.Slow && i < slowCopies; i++ {
		w.create(&pb.WatchCreateRequest{Key: request.Key, RangeEnd: request.RangeEnd})
	}
	if 0 < w.Revision && w.Revision <= w.created {
		w.receive(catchUp, func() bool { return w.hasEvents })
	}
	return nil
}

// send ignores errors, because the method read detects a broken stream.
func (w *watcher) send(request *pb.WatchRequest) { _ = w.stream.Send(request) }

func (w *watcher) create(request *pb.WatchCreateRequest) {
	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}})
}

func (w *watcher) requestProgress() {
	if w.Progress {
		w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
	}
}

func (w *watcher) read() {
	defer close(w.incoming)
	for {
		response, err := w.stream.Recv()
		if err != nil {
			return
		}
		select {
		case w.incoming <- response:
		case <-w.ctx.Done():
			return
		}
	}
}

// receive takes responses until isDone holds, or none arrives within `pause`.
func (w *watcher) receive(pause time.Duration, isDone func() bool) {
	for count := 0; count < pollResponses && !w.isClosed && !isDone(); count++ {
		var response *pb.WatchResponse
		select {
		case response = <-w.incoming:
		default:
			select {
			case response = <-w.incoming:
			case <-time.After(pause):
				return
			}
		}
		w.add(response)
	}
}

func (w *watcher) add(response *pb.WatchResponse) {
	switch {
	case response == nil:
		w.isClosed = true
	case response.Created:
	case response.WatchId > reportedID:
		if response.Canceled && response.CompactRevision == 0 {
			w.echoed = response.Header.Revision
		} else if response.Canceled {
			// etcd answers no progress request while the stream has a compacted watcher.
			w.cancel(response.WatchId)
		}
	case response.Canceled:
		w.isClosed = true
		if response.CompactRevision > 0 {
			_, isRequested := requestedCompactions.Load(response.CompactRevision)
			Always(isRequested, "a compacted watch names the revision of a compaction", Fields{"revision": response.CompactRevision})
			compactions.report(w.reply)["compacted"] = response.CompactRevision
		}
	case len(response.Events) > 0:
		w.hasEvents = true
		w.responses = append(w.responses, Fields{"events": each(response.Events, event)})
	default:
		w.hasRequested = w.hasRequested || response.WatchId == clientv3.InvalidWatchID
		w.hasPeriodic = w.hasPeriodic || response.WatchId == reportedID
		w.responses = append(w.responses, Fields{"progress": response.Header.Revision})
	}
}

func (w *watcher) cancel(id int64) {
	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}})
}

// settle waits briefly for both kinds of progress notification, and reports whether the watch needs
// no further poll. It needs a cluster without faults.
func (w *watcher) settle() bool {
	// A completed round trip proves that the node serves the stream, however slow the host is.
	id := slowCopies + w.polls
	w.create(&pb.WatchCreateRequest{Key: []byte{0}, WatchId: id})
	w.cancel(id)
	w.receive(catchUp, func() bool { return w.echoed > 0 })
	if w.echoed == 0 || w.echoed < w.Revision || w.Revision == 0 && w.echoed <= w.created {
		return true // No progress is due before the start revision.
	}
	w.hasRequested = false
	w.requestProgress()
	hasBoth := func() bool { return w.hasRequested && (w.hasPeriodic || w.OnRequest) }
	w.receive(catchUp, hasBoth)
	if w.idlePolls++; w.hasEvents {
		w.idlePolls = 0
	}
	if w.isClosed || !hasBoth() && w.idlePolls < settlePolls {
		return w.isClosed
	}
	details := Fields{"watch": w.watchSpec, "connection": w.number, "created": w.created, "revision": w.echoed}
	Always(w.hasRequested, "an idle watch answers a progress request", details)
	if !w.hasPeriodic && !w.OnRequest && hasShortInterval(w.ctx, w.Node) {
		Always(false, "an idle watch gets periodic progress notifications", details)
	}
	return true
}

// hasShortInterval reports whether the node sends progress every second. The variable was renamed
// in 3.7, and a node may have another version than the system file assumes.
func hasShortInterval(ctx context.Context, node string) bool {
	versions, err := versionsOf(ctx, node)
	name := "ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL"
	if minor(versions.Server) < 7 {
		name = "ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL"
	}
	return err == nil && os.Getenv(name) == "1s"
}

func event(change *mvccpb.Event) Fields {
	fields := Fields{"type": "delete", "key": string(change.Kv.Key), "mod_revision": change.Kv.ModRevision}
	if change.Type == mvccpb.PUT {
		fields = pair(change.Kv)
		fields["type"] = "put"
	}
	if change.PrevKv != nil {
		previous := pair(change.PrevKv)
		delete(previous, "key")
		fields["prev_kv"] = previous
	}
	return fields
}
