import com.eatthepath.pushy.apns.auth.ApnsVerificationKey;
import com.eatthepath.pushy.apns.server.MockApnsServer;
import com.eatthepath.pushy.apns.server.MockApnsServerBuilder;
import com.eatthepath.pushy.apns.server.ValidatingPushNotificationHandlerFactory;
import io.netty.bootstrap.ServerBootstrap;
import java.io.File;
import java.math.BigInteger;
import java.net.InetSocketAddress;
import java.nio.ByteBuffer;
import java.time.Instant;
import java.util.Base64;
import java.util.Map;
import java.util.Set;

/**
 * Runs Pushy's validating APNs server on loopback, prints its port, and exits when standard input closes.
 *
 * <p>Arguments: TLS_CERTIFICATE TLS_KEY PUBLIC_KEY TEAM_ID KEY_ID TOPIC VALID_DEVICE EXPIRED_DEVICE EXPIRED_AT_MILLIS
 */
public class MockApns {
    public static void main(String[] args) throws Exception {
        var key = ApnsVerificationKey.loadFromPkcs8File(new File(args[2]), args[3], args[4]);
        var handlers = new ValidatingPushNotificationHandlerFactory(
                Map.of(args[5], Set.of(args[6], args[7])),
                Map.of(args[7], Instant.ofEpochMilli(Long.parseLong(args[8]))),
                Map.of(args[4], key),
                Map.of(key, Set.of(args[5])));
        var server = new MockApnsServerBuilder()
                .setServerCredentials(new File(args[0]), new File(args[1]), null)
                .setUseAlpn(true)
                .setHandlerFactory(session -> {
                    var handler = handlers.buildHandler(session);
                    return (headers, payload) -> {
                        headers.set("authorization", withDerSignature(headers.get("authorization").toString()));
                        handler.handlePushNotification(headers, payload);
                    };
                })
                .build();

        // MockApnsServer.start would listen on all interfaces.
        var bootstrap = MockApnsServer.class.getSuperclass().getDeclaredField("bootstrap");
        bootstrap.setAccessible(true);
        var channel = ((ServerBootstrap) bootstrap.get(server)).bind("127.0.0.1", 0).sync().channel();
        System.out.println(((InetSocketAddress) channel.localAddress()).getPort());
        System.in.readAllBytes();
        System.exit(0);
    }

    /** Re-encodes a JWT's signature. ES256 is R and S in 64 bytes (RFC 7518, section 3.4), but Pushy reads only DER. */
    static String withDerSignature(String token) {
        int start = token.lastIndexOf('.') + 1;
        var raw = Base64.getUrlDecoder().decode(token.substring(start));
        if (raw.length != 64) {
            throw new IllegalArgumentException("not an ES256 signature");
        }
        var r = new BigInteger(1, raw, 0, 32).toByteArray();
        var s = new BigInteger(1, raw, 32, 32).toByteArray();
        var der = ByteBuffer.allocate(6 + r.length + s.length);
        der.put((byte) 0x30).put((byte) (der.capacity() - 2));
        der.put((byte) 2).put((byte) r.length).put(r);
        der.put((byte) 2).put((byte) s.length).put(s);
        return token.substring(0, start) + Base64.getUrlEncoder().withoutPadding().encodeToString(der.array());
    }
}
