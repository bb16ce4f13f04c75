// The workloads `register` and `read-write`. Keys and values are stored as JSON.

package main

import (
	"context"
	"encoding/json"
	"os"

	clientv3 "go.etcd.io/etcd/client/v3"
)

var serializableReads = os.Getenv("SERIALIZABLE_READS") == "true"

type registerRequest struct{ Key, Value, From, To json.RawMessage }

// decoded returns a stored value, even if it is corrupt, so that the checker sees the corruption.
func decoded(stored []byte) any {
	if json.Valid(stored) {
		return json.RawMessage(stored)
	}
	return "not JSON: " + string(stored)
}

func readKey(ctx context.Context, node string, key json.RawMessage, serializable bool) (Fields, error) {
	if key == nil {
		return nil, Refuse(NotSupported, "the client program implements only reads of a key")
	}
	response, err := at(node).Do(ctx, step{F: "range", span: span{Key: string(key)}, Serializable: serializable}.op())
	if err != nil || len(response.Get().Kvs) == 0 {
		return Fields{"value": nil}, err
	}
	return Fields{"value": decoded(response.Get().Kvs[0].Value)}, nil
}

func readRegister(ctx context.Context, node string, r registerRequest) (Fields, error) {
	return readKey(ctx, node, r.Key, false)
}

func writeRegister(ctx context.Context, node string, r registerRequest) (Fields, error) {
	_, err := at(node).Put(ctx, string(r.Key), string(r.Value))
	return nil, err
}

// casRegister compares revisions, as Kubernetes does, so it also exposes diverged revisions.
func casRegister(ctx context.Context, node string, r registerRequest) (Fields, error) {
	key := string(r.Key)
	found, err := at(node).Get(ctx, key)
	switch {
	case err != nil:
		return nil, err
	case len(found.Kvs) == 0:
		return nil, Refuse(KeyDoesNotExist, "no value")
	case string(found.Kvs[0].Value) != string(r.From):
		return nil, Refuse(PreconditionFailed, "another value")
	}
	unchanged := clientv3.Compare(clientv3.ModRevision(key), "=", found.Kvs[0].ModRevision)
	response, err := at(node).Txn(ctx).If(unchanged).Then(clientv3.OpPut(key, string(r.To))).Commit()
	if err == nil && !response.Succeeded {
		return nil, Refuse(TxnConflict, "it was written meanwhile")
	}
	return nil, err
}
