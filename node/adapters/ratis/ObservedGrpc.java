import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.concurrent.CompletableFuture;
import org.apache.ratis.client.ClientFactory;
import org.apache.ratis.conf.Parameters;
import org.apache.ratis.proto.RaftProtos.RequestVoteRequestProto;
import org.apache.ratis.rpc.RpcFactory;
import org.apache.ratis.rpc.RpcType;
import org.apache.ratis.rpc.SupportedRpcType;
import org.apache.ratis.server.RaftServer;
import org.apache.ratis.server.ServerFactory;
import org.apache.ratis.util.CodeInjectionForTesting;

/** Ratis's own gRPC transport, which prints the server's state before each reply to a peer. */
public final class ObservedGrpc implements RpcType {
    static {
        // The class of the transport was renamed in 3.1.2.
        for (String point : new String[] {"GrpcService.sendRequest", "GrpcServicesImpl.sendRequest"}) {
            CodeInjectionForTesting.put(point, (local, remote, arguments) -> {
                // A leader may wait for its appenders under the server's lock, so they must not wait for that.
                if (arguments[0] instanceof RequestVoteRequestProto) States.print();
                else States.printSoon();
                return true;
            });
        }
    }

    @Override
    public String name() {
        return getClass().getName();
    }

    /** Proxies fit every release, although the methods' types differ between them. */
    @Override
    public RpcFactory newFactory(Parameters parameters) {
        RpcFactory grpc = SupportedRpcType.GRPC.newFactory(parameters);
        Class<?>[] interfaces = {ServerFactory.class, ClientFactory.class};
        return (RpcFactory) Proxy.newProxyInstance(getClass().getClassLoader(), interfaces, (proxy, method, arguments) -> {
            if (method.getName().equals("newRaftServerRpc")) arguments[0] = observed((RaftServer) arguments[0]);
            return call(grpc, method, arguments);
        });
    }

    private RaftServer observed(RaftServer server) {
        Class<?>[] interfaces = {RaftServer.class};
        return (RaftServer) Proxy.newProxyInstance(getClass().getClassLoader(), interfaces, (proxy, method, arguments) -> {
            Object result = call(server, method, arguments);
            switch (method.getName()) {
                case "appendEntriesAsync" -> result = States.printedBefore((CompletableFuture<?>) result);
                case "requestVote", "installSnapshot" -> States.print();
                default -> { }
            }
            return result;
        });
    }

    private static Object call(Object target, Method method, Object[] arguments) throws Throwable {
        try {
            return method.invoke(target, arguments);
        } catch (InvocationTargetException e) {
            throw e.getCause();
        }
    }
}
