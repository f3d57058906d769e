"""Cross-origin requests."""

import urllib.error
import urllib.request

from s3_calls import refused


def test_cors_rules_admit_matching_origins(cluster, s3, bucket):
    key, origin = "paged", "https://app.example.com"
    s3.put_object(Bucket=bucket, Key=key, Body=b"1")
    url = s3.generate_presigned_url("get_object", Params={"Bucket": bucket, "Key": key}, ExpiresIn=3600)

    def ask(method, headers):
        request = urllib.request.Request(f"{cluster.endpoint}/{bucket}/{key}" if method == "OPTIONS" else url,
                                         method=method, headers=headers)
        try:
            answer = urllib.request.urlopen(request)
        except urllib.error.HTTPError as error:
            answer = error
        return answer.status, {name.lower(): value for name, value in answer.headers.items()}

    wanted = {"Origin": origin, "Access-Control-Request-Method": "GET", "Access-Control-Request-Headers": "x-amz-date"}
    refused(404, "NoSuchCORSConfiguration", s3.get_bucket_cors, Bucket=bucket)
    assert ask("OPTIONS", wanted)[0] == 403
    rules = [{"AllowedOrigins": ["https://*.example.com"], "AllowedMethods": ["GET"], "AllowedHeaders": ["x-amz-*"],
              "ExposeHeaders": ["ETag"], "MaxAgeSeconds": 60, "ID": "one"}]
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": rules})
    assert s3.get_bucket_cors(Bucket=bucket)["CORSRules"] == rules
    status, headers = ask("OPTIONS", wanted)
    assert (status, headers["access-control-allow-origin"], headers["access-control-max-age"]) == (200, origin, "60"), headers
    assert headers["access-control-allow-headers"] == "x-amz-date"
    assert ask("OPTIONS", {**wanted, "Access-Control-Request-Method": "PUT"})[0] == 403
    assert ask("OPTIONS", {**wanted, "Origin": "https://example.org"})[0] == 403
    assert ask("OPTIONS", {})[0] == 400
    status, headers = ask("GET", {"Origin": origin})
    assert (status, headers["access-control-allow-origin"], headers["access-control-expose-headers"]) == (200, origin, "ETag")
    status, headers = ask("GET", {"Origin": "https://example.org"})
    assert status == 200 and "access-control-allow-origin" not in headers
    refused(400, "InvalidRequest", s3.put_bucket_cors, Bucket=bucket,
            CORSConfiguration={"CORSRules": [{"AllowedOrigins": ["*.*"], "AllowedMethods": ["GET"]}]})
    s3.delete_bucket_cors(Bucket=bucket)
    assert "access-control-allow-origin" not in ask("GET", {"Origin": origin})[1]
    s3.delete_object(Bucket=bucket, Key=key)
