import org.openapitools.client.ApiClient;

/** Sets up the client of the default library. */
class Connection {
    static ApiClient open(String url, String token) {
        var client = new ApiClient();
        client.setBasePath(url);
        client.setBearerToken(token);
        return client;
    }
}
