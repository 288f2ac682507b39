import java.util.List;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.TransactionsApi;
import org.openapitools.client.api.ValuesApi;
import org.openapitools.client.model.BatchGetRequest;
import org.openapitools.client.model.Call;
import org.openapitools.client.model.SetCall;
import org.openapitools.client.model.SetRequest;
import org.openapitools.client.model.TransactionRequest;

/** Uses the client of openapi-generator, and prints what it gets. */
public class Main {
    public static void main(String[] arguments) throws ApiException {
        var client = new ApiClient();
        client.updateBaseUri(System.getenv("INSI_URL"));
        var bearer = "Bearer " + System.getenv("INSI_API_KEY");
        client.setRequestInterceptor(request -> request.header("Authorization", bearer));
        var values = new ValuesApi(client);

        values.setValue(new SetRequest().key("a").value("one"), null, null, null, null, null);
        System.out.println(values.getValue("a", null, null, null, null, null).getData());

        var call = new Call(new SetCall().call("/set").key("b").value("two"));
        var transaction = new TransactionRequest().addDoItem(call);
        new TransactionsApi(client).transact(transaction, null, null, null);

        var keys = new BatchGetRequest().keys(List.of("b", "missing"));
        var found = values.getValues(keys, null, null).getData();
        System.out.println(found.get(0).getData() + " " + (found.get(1) == null));
        try {
            values.getValue("missing", null, null, null, null, null);
        } catch (ApiException refusal) {
            System.out.println(refusal.getCode());
        }
    }
}
