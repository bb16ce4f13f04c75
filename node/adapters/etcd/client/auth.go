// Authentication: the root user of all requests, and guests whose access is granted and revoked.

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"
)

const root, password = "root", "whitewater"

var (
	isAuthEnabled atomic.Bool
	rootTokens    sync.Map // By node. A node forgets its tokens when it restarts.
)

// credentialsKey marks a context to which asRoot must not add root's token. Its value is the user's name, or "".
type credentialsKey struct{}

func anonymous(ctx context.Context) context.Context {
	return context.WithValue(ctx, credentialsKey{}, "")
}

func withToken(ctx context.Context, user, token string) context.Context {
	return metadata.AppendToOutgoingContext(context.WithValue(ctx, credentialsKey{}, user), rpctypes.TokenFieldNameGRPC, token)
}

// userOf returns the user whose token the context carries, or "".
func userOf(ctx context.Context) string {
	user, _ := ctx.Value(credentialsKey{}).(string)
	return user
}

func asRoot(ctx context.Context, node string) (context.Context, error) {
	if !isAuthEnabled.Load() || ctx.Value(credentialsKey{}) != nil {
		return ctx, nil
	}
	if token, found := rootTokens.Load(node); found {
		return withToken(ctx, root, token.(string)), nil
	}
	response, err := at(node).Authenticate(anonymous(ctx), root, password)
	if is(err, rpctypes.ErrAuthNotEnabled) || is(err, rpctypes.ErrAuthFailed) {
		Always(false, "authentication stays enabled, with the root user", Fields{"node": node, "error": err.Error()})
	}
	if err != nil {
		return nil, Refuse(Unavailable, "cannot authenticate: %v", err)
	}
	rootTokens.Store(node, response.Token)
	return withToken(ctx, root, response.Token), nil
}

func dropInvalidToken(node string, err error) {
	if is(err, rpctypes.ErrInvalidAuthToken) {
		rootTokens.Delete(node)
	}
}

func errorOf[T any](_ T, err error) error { return err }

// addUser idempotently adds a user with a role of the same name.
func addUser(ctx context.Context, node, name string) error {
	if _, err := at(node).RoleAdd(ctx, name); err != nil && !is(err, rpctypes.ErrRoleAlreadyExist) {
		return err
	}
	if _, err := at(node).UserAdd(ctx, name, password); err != nil && !is(err, rpctypes.ErrUserAlreadyExist) {
		return err
	}
	return errorOf(at(node).UserGrantRole(ctx, name, name))
}

func setup(ctx context.Context, node string, _ struct{}) (Fields, error) {
	if os.Getenv("AUTH") == "true" && !isAuthEnabled.Load() {
		err := addUser(ctx, node, root)
		if err == nil {
			_, err = at(node).AuthEnable(ctx)
		}
		// ErrUserEmpty means that an earlier attempt has already enabled authentication.
		if err != nil && !is(err, rpctypes.ErrUserEmpty) {
			return nil, err
		}
		isAuthEnabled.Store(true)
	}
	return nil, errorOf(connect(ctx, node))
}

// A guest may read the key that has its name, until that access is revoked. Access is never granted
// again, so a delayed request cannot change a known outcome.
type guest struct {
	name    string
	mayRead bool
}

var (
	guestsAdded int
	// The latest guests whose access is known. Each may be nil.
	granted, revoked atomic.Pointer[guest]
)

// rotateUser grants a new guest access, and revokes that of its predecessor.
func rotateUser(ctx context.Context, node string, _ struct{}) (Fields, error) {
	if err := checkGuests(ctx, node); err != nil {
		return nil, err
	}
	if granted.Load() == nil {
		if err := addGuest(ctx, node); err != nil {
			return nil, err
		}
	}
	name, client := granted.Swap(nil).name, at(node)
	revocations := []func() error{
		func() error { return errorOf(client.RoleRevokePermission(ctx, name, name, "")) },
		func() error { return errorOf(client.UserRevokeRole(ctx, name, name)) },
		func() error { return errorOf(client.RoleDelete(ctx, name)) },
		func() error { return errorOf(client.UserDelete(ctx, name)) },
		func() error { return errorOf(client.UserChangePassword(ctx, name, "another")) },
	}
	if err := revocations[rand.IntN(len(revocations))](); err != nil {
		return nil, err
	}
	revoked.Store(&guest{name, false})
	return nil, addGuest(ctx, node)
}

func addGuest(ctx context.Context, node string) error {
	guestsAdded++
	name := fmt.Sprint("guest", guestsAdded)
	if err := addUser(ctx, node, name); err != nil {
		return err
	}
	if _, err := at(node).RoleGrantPermission(ctx, name, name, "", clientv3.PermissionType(clientv3.PermRead)); err != nil {
		return err
	}
	granted.Store(&guest{name, true})
	return checkGuests(ctx, node)
}

// checkGuests logs in and reads as each guest. Both requests are linearizable.
func checkGuests(ctx context.Context, node string) error {
	for _, known := range []*atomic.Pointer[guest]{&granted, &revoked} {
		it := known.Load()
		if it == nil || !isAuthEnabled.Load() {
			continue
		}
		login, err := at(node).Authenticate(anonymous(ctx), it.name, password)
		if err == nil {
			_, err = at(node).Get(withToken(ctx, it.name, login.Token), it.name)
		}
		if err != nil && !is(err, rpctypes.ErrAuthFailed) && !is(err, rpctypes.ErrPermissionDenied) {
			return err
		}
		Always((err == nil) == it.mayRead || known.Load() != it, "a user has access from its grant until its revocation",
			Fields{"node": node, "user": it.name, "granted": it.mayRead, "error": fmt.Sprint(err)})
	}
	return nil
}

// localUsers lists users and roles. The requests go through Raft, but each node answers from its own state.
func localUsers(ctx context.Context, node string) (Fields, error) {
	status, err := at(node).AuthStatus(ctx)
	if err != nil {
		return nil, err
	}
	lines := []string{fmt.Sprintf("enabled=%t revision=%d", status.Enabled, status.AuthRevision)}
	users, err := at(node).UserList(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range users.Users {
		user, err := at(node).UserGet(ctx, name)
		if err != nil {
			return nil, err
		}
		lines = append(lines, fmt.Sprint("user ", name, user.Roles))
	}
	roles, err := at(node).RoleList(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range roles.Roles {
		role, err := at(node).RoleGet(ctx, name)
		if err != nil {
			return nil, err
		}
		lines = append(lines, fmt.Sprint("role ", name, role.Perm))
	}
	slices.Sort(lines)
	return Fields{"value": slices.Compact(lines)}, checkGuests(ctx, node)
}
