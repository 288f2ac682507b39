import org.openapitools.client.ApiClient;

/** Sets up the client of `--library native`. */
class Connection {
    static ApiClient open(String url, String token) {
        var client = new ApiClient();
        client.updateBaseUri(url);
        client.setRequestInterceptor(request -> request.header("Authorization", "Bearer " + token));
        return client;
    }
}
