use clicktally_chaos_tests::request_cost::load::{http_len, redis_len};

#[test]
fn an_answer_ends_where_it_says() {
    assert_eq!(http_len(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{"), Some(40));
    assert_eq!(http_len(b"HTTP/1.1 200 OK\r\nContent-"), None);
    assert_eq!([redis_len(b"$3\r\n100\r"), redis_len(b":1\r\n"), redis_len(b"$3")], [Some(9), Some(4), None]);
}
