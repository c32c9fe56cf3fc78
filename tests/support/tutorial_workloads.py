"""Small models and losses in the style of PyTorch's tutorials. Each entry of `TUTORIALS` is a correct workload."""

import torch
from torch import nn
from torch.nn import functional as F
from torch.utils.data import StackDataset, TensorDataset

NUM_TRAIN, NUM_SAMPLES, NUM_TOKENS = 96, 120, 7


def draw(*shape):
    return torch.randn(NUM_SAMPLES, *shape, generator=torch.Generator().manual_seed(len(shape)))


def split(*tensors):
    return TensorDataset(*(x[:NUM_TRAIN] for x in tensors)), TensorDataset(*(x[NUM_TRAIN:] for x in tensors))


def split_dict(**tensors):
    parts = slice(NUM_TRAIN), slice(NUM_TRAIN, None)
    return tuple(StackDataset(**{name: x[part] for name, x in tensors.items()}) for part in parts)


def points():
    return split(draw(4), draw(4)[:, :3].argmax(1))


def named_points():
    return split_dict(x=draw(4), labels=draw(4)[:, :3].argmax(1))


def two_classes():
    return split(draw(4), (draw(4)[:, 0] > 0).float())


def signs():
    return split(draw(4), draw(4)[:, 0].sign())


def tags():
    return split(draw(4), (draw(4)[:, :2] > 0).float())


def amounts():
    return split(draw(4), draw(4)[:, 0] - 0.5 * draw(4)[:, 1])


def counts():
    return split(draw(4), draw(4)[:, 0].div(2).exp().round() + 0.5)


def grades():
    return split(draw(4), torch.bucketize(draw(4)[:, 0].contiguous(), torch.tensor([-0.5, 0.5])))


def images():
    return split(draw(3, 6, 6), draw(3, 6, 6).mean((2, 3)).argmax(1))


def masks():
    return split(draw(3, 4, 4), draw(3, 4, 4).argmax(1))


def binary_masks():
    return split(draw(3, 4, 4), (draw(3, 4, 4)[:, :1] > 0).float())


def reconstructions():
    return split(draw(4).sigmoid(), draw(4).sigmoid())


def pairs():
    first, second = draw(8).chunk(2, 1)
    return split(first, second, (first[:, 0] * second[:, 0] > 0).float())


def count_up():
    return (torch.arange(NUM_SAMPLES)[:, None] + torch.arange(6)) % NUM_TOKENS


def sentences():
    return split(count_up(), count_up()[:, 0] % 2)


def next_tokens():
    return split(count_up()[:, :-1], count_up()[:, 1:])


def documents():
    is_padding = torch.arange(6) > 2 + torch.arange(NUM_SAMPLES)[:, None] % 4
    return split_dict(input_ids=count_up(), labels=count_up().masked_fill(is_padding, -100))


def mlp(outputs, inputs=4):
    return nn.Sequential(nn.Linear(inputs, 8), nn.Tanh(), nn.Linear(8, outputs))


def one_output():
    return mlp(1)


def two_outputs():
    return mlp(2)


def three_outputs():
    return mlp(3)


def probability():
    return nn.Sequential(mlp(1), nn.Sigmoid())


def segmenter():
    return nn.Conv2d(3, 3, 1)


def mask_predictor():
    return nn.Conv2d(3, 1, 1)


class ConvNet(nn.Module):
    def __init__(self):
        super().__init__()
        self.conv, self.fc = nn.Conv2d(3, 4, 3), nn.Linear(16, 3)

    def forward(self, x):
        x = F.max_pool2d(F.relu(self.conv(x)), 2)
        return F.log_softmax(self.fc(torch.flatten(x, 1)), dim=1)


class Recurrent(nn.Module):
    """Its hidden state has two layers, as many as the first sample has rows."""

    def __init__(self):
        super().__init__()
        self.embedding, self.rnn = nn.Embedding(NUM_TOKENS, 2), nn.GRU(2, 2, 2, batch_first=True)
        self.fc = nn.Linear(2, 2)

    def forward(self, tokens):
        outputs, hidden = self.rnn(self.embedding(tokens))
        return self.fc(outputs[:, 0]), hidden


class Transformer(nn.Module):
    def __init__(self):
        super().__init__()
        self.embedding, self.head = nn.Embedding(NUM_TOKENS, 8), nn.Linear(8, NUM_TOKENS)
        self.layer = nn.TransformerEncoderLayer(8, 2, 16, dropout=0.0, batch_first=True)

    def forward(self, tokens):
        mask = nn.Transformer.generate_square_subsequent_mask(tokens.shape[1])
        return self.head(self.layer(self.embedding(tokens), mask, is_causal=True))


class Causal(nn.Embedding):
    def __init__(self):
        super().__init__(NUM_TOKENS, NUM_TOKENS)

    def forward(self, input_ids, labels):
        logits = super().forward(input_ids)
        following = F.pad(labels, (0, 1), value=-100)[..., 1:].contiguous()
        return {"loss": F.cross_entropy(logits.view(-1, NUM_TOKENS), following.view(-1)), "logits": logits}


class CausalByHand(nn.Embedding):
    def __init__(self):
        super().__init__(NUM_TOKENS, NUM_TOKENS)

    def forward(self, input_ids, labels):
        logits = super().forward(input_ids)
        following = labels[:, 1:]
        likelihoods = logits[:, :-1].log_softmax(-1).gather(-1, following.clamp(min=0)[..., None])[..., 0]
        return {"loss": -likelihoods[following >= 0].mean(), "logits": logits}


class Auxiliary(nn.Module):
    def __init__(self):
        super().__init__()
        self.body, self.auxiliary, self.head = nn.Linear(4, 8), nn.Linear(8, 3), mlp(3, 8)

    def forward(self, x):
        features = self.body(x)
        return (self.head(features), self.auxiliary(features)) if self.training else self.head(features)


class Distilled(nn.Module):
    def __init__(self):
        super().__init__()
        self.student = mlp(3)

    def forward(self, x):
        return self.student(x), 3 * x[:, :3]


class WithProbabilities(Distilled):
    def forward(self, x):
        logits = self.student(x)
        return logits.detach().softmax(1), logits


class Logging(Distilled):
    def forward(self, x, labels):
        logits = self.student(x)
        total = F.cross_entropy(logits, labels, reduction="sum")
        return {"logits": logits, "mean": F.cross_entropy(logits, labels), "total": total}


class Cosine(nn.Linear):
    def __init__(self):
        super().__init__(4, 3, bias=False)

    def forward(self, x):
        return F.linear(F.normalize(x), F.normalize(self.weight))


class Autoencoder(nn.Module):
    def __init__(self):
        super().__init__()
        self.encoder, self.decoder = mlp(2), mlp(4, 2)

    def forward(self, x):
        code = self.encoder(x)
        return self.decoder(code).sigmoid(), code


class Siamese(nn.Module):
    def __init__(self):
        super().__init__()
        self.encoder = mlp(2)

    def forward(self, first, second):
        return (self.encoder(first) * self.encoder(second)).sum(1, keepdim=True).sigmoid()


def negative_log_likelihood(outputs, targets):
    return F.nll_loss(outputs, targets)


def smoothed(outputs, targets):
    return F.cross_entropy(outputs, targets, label_smoothing=0.1)


def class_weighted(outputs, targets):
    return F.cross_entropy(outputs, targets, torch.tensor([1.0, 2.0, 4.0]), reduction="none").mean()


def focal(outputs, targets):
    losses = F.cross_entropy(outputs, targets, reduction="none")
    return ((1 - torch.exp(-losses)) ** 2 * losses).mean()


def of_first(outputs, targets):
    return F.cross_entropy(outputs[0], targets)


def of_second(outputs, targets):
    return F.cross_entropy(outputs[1], targets)


def of_tokens(outputs, targets):
    return F.cross_entropy(outputs.reshape(-1, NUM_TOKENS), targets.reshape(-1))


def with_auxiliary(outputs, targets):
    if isinstance(outputs, torch.Tensor):
        return F.cross_entropy(outputs, targets)
    return F.cross_entropy(outputs[0], targets) + 0.4 * F.cross_entropy(outputs[1], targets)


def distillation(outputs, targets):
    student, teacher = outputs
    soft = F.kl_div(F.log_softmax(student / 2, 1), F.softmax(teacher / 2, 1), reduction="batchmean")
    return soft + 0.75 * F.cross_entropy(student, targets)


def additive_margin(outputs, targets):
    return F.cross_entropy(8 * (outputs - 0.4 * F.one_hot(targets, 3)), targets)


def multi_margin(outputs, targets):
    return F.multi_margin_loss(outputs, targets)


def binary(outputs, targets):
    return F.binary_cross_entropy(outputs.squeeze(1), targets)


def positive_weighted(outputs, targets):
    return F.binary_cross_entropy_with_logits(outputs, targets, pos_weight=torch.tensor([2.0, 3.0]))


def hinge(outputs, targets):
    return (1 - outputs.view(-1) * targets.view(-1)).clamp(min=0).mean()


def dice(outputs, targets):
    probabilities = outputs.sigmoid()
    overlap = (probabilities * targets).sum((1, 2, 3))
    return (1 - (2 * overlap + 1) / ((probabilities + targets).sum((1, 2, 3)) + 1)).mean()


def huber(outputs, targets):
    return F.smooth_l1_loss(outputs, targets.unsqueeze(1))


def quantiles(outputs, targets):
    levels = torch.tensor([0.1, 0.9])
    errors = targets[:, None] - outputs
    return torch.maximum(levels * errors, (levels - 1) * errors).mean()


def gaussian(outputs, targets):
    return F.gaussian_nll_loss(outputs[:, 0], targets, F.softplus(outputs[:, 1]) + 0.1)


def mixture(outputs, targets):
    return -(-(targets[:, None] - outputs).square() - torch.tensor([0.5, 1.0])).logsumexp(1).mean()


def poisson(outputs, targets):
    return F.poisson_nll_loss(outputs.flatten(), targets)


def thresholded(outputs, targets):
    weights = 1 + (targets.abs()[:, None] > torch.tensor([1.0, 2.0])).sum(1)
    return (weights * (outputs.view(-1) - targets).square()).mean()


def ordinal(outputs, targets):
    return F.binary_cross_entropy_with_logits(outputs, (targets[:, None] > torch.arange(2)).float())


def sparse_reconstruction(outputs, targets):
    return F.mse_loss(outputs[0], targets) + 0.01 * outputs[1].abs().mean()


def pick_class(outputs, targets):
    return (outputs if isinstance(outputs, torch.Tensor) else outputs[0]).argmax(1) == targets


def pick_logged_class(outputs, targets):
    return outputs["logits"].argmax(1) == targets


def pick_token(outputs, targets):
    return outputs.argmax(2) == targets


def pick_next_token(outputs, targets):
    following = targets[:, 1:]
    return (outputs["logits"][:, :-1].argmax(2) == following)[following != -100]


def cut_at_zero(outputs, targets):
    return (outputs.view_as(targets) > 0) == (targets > 0)


def cut_at_one_half(outputs, targets):
    return (outputs.view_as(targets) > 0.5) == (targets > 0)


TUTORIALS = {
    "convolutional network": (images, ConvNet, negative_log_likelihood, pick_class),
    "label smoothing": (points, three_outputs, smoothed, pick_class),
    "class weights": (points, three_outputs, class_weighted, pick_class),
    "focal loss": (points, three_outputs, focal, pick_class),
    "recurrent classifier": (sentences, Recurrent, of_first, pick_class),
    "transformer": (next_tokens, Transformer, of_tokens, pick_token),
    "causal model": (documents, Causal, "loss", pick_next_token),
    "causal model by hand": (documents, CausalByHand, "loss", pick_next_token),
    "auxiliary classifier": (points, Auxiliary, with_auxiliary, pick_class),
    "distillation": (points, Distilled, distillation, pick_class),
    "probabilities and logits": (points, WithProbabilities, of_second, pick_class),
    "losses for logging": (named_points, Logging, "mean", pick_logged_class),
    "additive margin": (points, Cosine, additive_margin, pick_class),
    "multi-class hinge": (points, three_outputs, multi_margin, pick_class),
    "segmentation": (masks, segmenter, smoothed, pick_class),
    "dice": (binary_masks, mask_predictor, dice, cut_at_zero),
    "logistic regression": (two_classes, probability, binary, cut_at_one_half),
    "siamese network": (pairs, Siamese, binary, cut_at_one_half),
    "multi-label": (tags, two_outputs, positive_weighted, cut_at_zero),
    "support vector machine": (signs, one_output, hinge, cut_at_zero),
    "huber": (amounts, one_output, huber, None),
    "quantile regression": (amounts, two_outputs, quantiles, None),
    "gaussian likelihood": (amounts, two_outputs, gaussian, None),
    "mixture density": (amounts, two_outputs, mixture, None),
    "poisson regression": (counts, one_output, poisson, None),
    "weights by threshold": (amounts, one_output, thresholded, None),
    "ordinal regression": (grades, two_outputs, ordinal, None),
    "sparse autoencoder": (reconstructions, Autoencoder, sparse_reconstruction, None),
}
"""The loader, the model, the loss or its key in the model's output, and the test of each prediction, if any."""
