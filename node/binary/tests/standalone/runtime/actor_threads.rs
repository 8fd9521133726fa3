//! The threads that host actors.

use actix::prelude::*;
use clicktally_runtime::actor_threads::ActorThreads;
use tokio::task::LocalSet;

struct Adder(u64);
#[derive(Message)]
#[rtype(u64)]
struct Add(u64);
impl Actor for Adder {
    type Context = Context<Self>;
}
impl Handler<Add> for Adder {
    type Result = u64;
    fn handle(&mut self, message: Add, _: &mut Self::Context) -> u64 {
        self.0 += message.0;
        self.0
    }
}

#[tokio::test]
async fn actors_start_and_answer_on_their_own_threads() {
    let threads = ActorThreads::start("test", 2).unwrap();
    let address = threads.run(1, || Adder(1).start()).await.unwrap();
    assert_eq!(address.send(Add(2)).await.unwrap(), 3);
    assert_eq!(address.send(Add(4)).await.unwrap(), 7);
}

#[tokio::test]
async fn without_threads_they_start_on_the_callers_own() {
    let here = std::thread::current().id();
    let local = LocalSet::new();
    let asked = local.run_until(async {
        let threads = ActorThreads::on_this_one();
        threads.run(7, || std::thread::current().id()).await.unwrap()
    });
    assert_eq!(asked.await, here);
}
